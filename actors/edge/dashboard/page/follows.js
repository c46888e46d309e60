// The branch and the image tags that a deployment follows.

/** @import { FollowView } from "jaco-api" */
/** @import { Tone } from "./parts.js" */
import { h } from "./dom.js";
import { badge, note, prose, section } from "./parts.js";
import { table } from "./table.js";

/** @type {Record<string, Tone | undefined>} */
const TONES = { current: "ok", applying: "busy", retrying: "warn", blocked: "bad", held: "warn" };

/** @param {FollowView[]} [all] */
export function follows(all = []) {
  if (all.length === 0) return null;
  const list = table(all, (follow) => follow.source, {
    Source: ({ source, git }) => [
      source,
      git && note(`branch ${git.branch}`, git.path && `, ${git.path}`),
    ],
    Running: ({ running }) => version(running),
    Newest: ({ head }) => version(head),
    State: ({ state, reason }) => [
      badge(state, TONES[state]),
      reason && note(prose(reason.message)),
      reason?.details?.next && note(prose(reason.details.next)),
    ],
  });
  return section("Follows", list);
}

/** @param {string | null | undefined} id A commit, or the digest of an image. */
export function version(id) {
  if (!id) return null;
  const [, digest] = id.split(":");
  return h("code", { title: id }, digest ? digest.slice(0, 12) : id.slice(0, 7));
}
