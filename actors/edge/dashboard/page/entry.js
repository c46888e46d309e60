// The entry, at which visitors reach the cluster.

/** @import { OverviewView } from "jaco-api" */
import { to } from "./address.js";
import { h } from "./dom.js";
import { ago, badge, facts, link, note, section } from "./parts.js";

/** @param {OverviewView} overview */
export function entrySection({ entry }) {
  if (!entry) return null;
  const { state, addresses, host, names, records, warning } = entry;
  const holder = addresses && host;
  const details = facts({
    State: [badge(state), " ", warning && note(warning)],
    Address: codes(addresses),
    Node: holder && [link(to.node(holder), holder), " ", note(entry.interface)],
    Since: holder && ago(entry.since),
    Names: codes(names),
    Records: codes(records),
  });
  return section("Entry", h("div", { "data-entry": state }, details));
}

/** @param {string[] | undefined} words */
function codes(words) {
  return words?.map((word) => h("code.label", {}, word));
}
