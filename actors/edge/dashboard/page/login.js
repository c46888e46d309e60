// The screen for a browser without a valid session.

/** @import { Fault } from "jaco-api" */
import { faultOf, post } from "./api.js";
import { h } from "./dom.js";
import { keep, redraw } from "./live.js";
import { command, heading, note, prose } from "./parts.js";

/**
 * @param {Fault} refusal
 * @param {() => void} done
 */
export function loginView(refusal, done) {
  const hasEnded = ["token_expired", "token_revoked"].includes(refusal.code);
  if (refusal.details?.login !== "token") {
    if (hasEnded) {
      const below = prose(`${refusal.message}. Run \`jaco ui\` again with another token.`);
      return [heading("The token is no longer valid", { below })];
    }
    const below = prose(
      "Each address works once. For a new one, press Enter in the terminal of `jaco ui`, or run it again.",
    );
    return [heading("Open a new address", { below }), command("jaco ui")];
  }
  const form = keep("login", () => ({ error: hasEnded ? refusal.message : "", isBusy: false }));
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    if (form.isBusy) return;
    const field = /** @type {HTMLInputElement} */ (document.getElementById("token"));
    Object.assign(form, { error: "", isBusy: true });
    redraw();
    post("/login", { token: field.value.trim() }).then(done, (/** @type {unknown} */ error) => {
      Object.assign(form, { error: faultOf(error).message, isBusy: false });
      field.select();
      redraw();
    });
  };
  return [
    heading("Log in", { below: "Your token decides which deployments you see." }),
    h(
      "form",
      { onsubmit },
      h("label", { for: "token" }, "Token"),
      h("input", {
        id: "token",
        type: "password",
        required: true,
        autocomplete: "current-password",
        "aria-invalid": form.error !== "" && "true",
        "aria-describedby": "refusal",
      }),
      h("p", { id: "refusal", role: "alert" }, prose(form.error)),
      h("button", { type: "submit" }, form.isBusy ? "Logging in…" : "Log in"),
    ),
    note("An administrator creates one with"),
    command("jaco token issue --name NAME --scope read"),
  ];
}
