// The contents of a node's disks, as in `jaco why disk`.

/** @import { DiskItem, DiskView, FileSystemView, OverviewView } from "jaco-api" */
/** @import { Resource } from "../live.js" */
import { to } from "../address.js";
import { faultOf, get } from "../api.js";
import { h } from "../dom.js";
import { bytes, clock, count, shell, words } from "../format.js";
import { keep, redraw } from "../live.js";
import { command, commands, empty, failure, heading, link, prose, section } from "../parts.js";

/** Further and smaller items are folded. */
const ITEMS_MAX = 15;
const BYTES_MIN = 2 ** 20;

/**
 * @param {OverviewView} _overview
 * @param {string} name
 */
export function diskView(_overview, name) {
  const { resource, measure } = measurement(name);
  const { data, fault, isBusy, at } = resource;
  // A button that is really disabled would lose the focus.
  const again = h(
    "button",
    { type: "button", "aria-disabled": String(isBusy), onclick: isBusy ? null : measure },
    "Measure again",
  );
  return [
    heading(`Disk of ${name}`, {
      above: link(to.node(name), name),
      below: data && !isBusy && `Measured at ${clock(at)}`,
      actions: again,
    }),
    isBusy && h("div.panel", {}, h("p.loading", {}, "Measuring, for up to 12 seconds…")),
    fault && h("div.panel", {}, failure(fault)),
    data && contents(data),
    commands({ "The same list": shell`jaco why disk ${name}` }),
  ];
}

/**
 * Measures once, and then only on request, because the node reads all of its directories.
 * @param {string} name
 */
function measurement(name) {
  return keep(`disk ${name}`, (signal) => {
    /** @type {Resource<DiskView> & { isBusy: boolean, at: number }} */
    const resource = { isBusy: false, at: 0 };
    const measure = async () => {
      Object.assign(resource, { isBusy: true, fault: undefined });
      redraw();
      try {
        const path = `/v1/nodes/${encodeURIComponent(name)}/disk`;
        resource.data = /** @type {DiskView} */ (await get(path, signal));
      } catch (error) {
        Object.assign(resource, { data: undefined, fault: faultOf(error) });
      }
      Object.assign(resource, { isBusy: false, at: Date.now() });
      redraw();
    };
    void measure();
    return { resource, measure };
  });
}

/** @param {DiskView} view */
function contents(view) {
  const gaps = view.not_measured.map((gap) => h("li", {}, gap));
  return [
    view.partial && h("p.note", {}, "Your token sees only the items of its deployments."),
    view.file_systems.length === 0 && h("div.panel", {}, empty("Nothing to show")),
    view.file_systems.map((it) => fileSystem(view, it)),
    gaps.length > 0 && section("Not measured", h("ul.disk-gaps", {}, gaps)),
  ];
}

/**
 * @param {DiskView} view
 * @param {FileSystemView} disk
 */
function fileSystem({ node, partial }, disk) {
  const { mount_point, used_bytes: used, available_bytes: available, items, warning } = disk;
  const fold = keep(`disk items ${mount_point}`, () => ({ isOpen: false }));
  // An item that was not counted to its end may be the largest.
  const large = items.filter(
    (it, rank) => (rank < ITEMS_MAX && it.bytes >= BYTES_MIN) || it.incomplete,
  );
  const small = items.filter((it) => !large.includes(it));
  const smallBytes = small.reduce((sum, it) => sum + it.bytes, 0);
  const onclick = () => {
    fold.isOpen = !fold.isOpen;
    redraw();
  };
  const label = `${fold.isOpen ? "Hide" : "Show"} ${count(small.length, "smaller item")}`;
  const toggle = h("button", { type: "button", "aria-expanded": `${fold.isOpen}`, onclick }, label);
  const unexplained = partial
    ? "All that is not of your deployments"
    : "The system, other programs, deleted files that are still open, and all that was not counted";
  const rows = [
    large.map((it) => item(node, it, used)),
    small.length > 0 && h("li", {}, size(smallBytes, used), h("div", {}, toggle)),
    fold.isOpen && small.map((it) => item(node, it, used)),
    h(
      "li",
      { "data-kind": "unexplained" },
      size(disk.unexplained_bytes, used),
      h("div", {}, h("strong", {}, "Unexplained"), h("p.note", {}, unexplained)),
    ),
  ];
  const percent = Math.ceil((100 * used) / Math.max(1, used + available));
  const summary = `${percent} % full, ${bytes(available)} of ${bytes(used + available)} free`;
  return section(mount_point, [
    h("p.disk-summary", {}, h("strong", {}, summary), warning && [". ", prose(warning)]),
    h("ul.disk-items", {}, rows),
  ]);
}

/**
 * @param {string} node
 * @param {DiskItem} it
 * @param {number} used
 */
function item(node, { kind, name, bytes, incomplete, detail, free }, used) {
  const remedy = free && [
    command(free.command),
    h(
      "p.note",
      {},
      free.on_node && `Run it on ${node}. `,
      free.loses_data ? [h("strong.caution", {}, "Caution:"), " this "] : "Afterwards ",
      prose(`${free.cost}.`),
    ),
  ];
  return h(
    "li",
    { "data-kind": kind },
    size(bytes, used, incomplete ? "> " : ""),
    h(
      "div",
      {},
      h("span.label", {}, words(kind)),
      h("strong", {}, name),
      h("p.note", {}, prose(detail)),
      incomplete && h("p.note", {}, `It is larger: ${incomplete}.`),
    ),
    remedy && h("div.remedy", {}, remedy),
  );
}

/**
 * @param {number} part
 * @param {number} used
 */
function size(part, used, sign = "") {
  const bar = h("meter", { value: part / Math.max(1, used), "aria-hidden": "true" });
  return h("span.gauge", {}, `${sign}${bytes(part)}`, bar);
}
