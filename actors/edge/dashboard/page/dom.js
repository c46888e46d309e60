// Describes elements, and updates the document in place to match, so that focus, selection and
// scrolling survive. Strings only ever become text nodes and attribute values.

/** @typedef {string | number | boolean | null | undefined | ((event: never) => void)} Value */
/** @typedef {Record<string, Value>} Attributes */
/** @typedef {{ tag: string, attributes: Attributes, children: Child[] }} Tree */
/** @typedef {Tree | string | number | false | null | undefined | Children} Child */
/** @typedef {{ [index: number]: Child, length: number }} Children */

const SVG = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Node, { key: string, tree: Tree | string }>} */
const drawn = new WeakMap();

/**
 * Describes an element. The attribute `key` identifies it among its siblings, `on…` are event
 * handlers, and `false`, `null` and `undefined` omit an attribute or a child. `initial` sets the
 * value of a field only when it changes, so that a redraw keeps what is being typed.
 * @param {string} selector A tag with optional classes, such as `p.note`.
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 * @returns {Tree}
 */
export function h(selector, attributes = {}, ...children) {
  const [tag = "", ...classes] = selector.split(".");
  if (classes.length === 0) return { tag, attributes, children };
  return { tag, attributes: { class: classes.join(" "), ...attributes }, children };
}

/**
 * Makes the children of `parent` match a description. A tree that is the same object as last time
 * is skipped.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, children) {
  const wanted = flatten(children, "", new Map());
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = drawn.get(node)?.key;
    if (key !== undefined && wanted.has(key)) kept.set(key, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [key, tree] of wanted) {
    const node = kept.get(key) ?? create(tree, parent);
    const before = drawn.get(node)?.tree;
    if (before !== tree) {
      if (typeof tree === "string") node.nodeValue = tree;
      else update(/** @type {Element} */ (node), tree, /** @type {Tree | undefined} */ (before));
      drawn.set(node, { key, tree });
    }
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {Tree | string} tree
 * @param {Element} parent
 */
function create(tree, parent) {
  if (typeof tree === "string") return document.createTextNode("");
  const isSvg = tree.tag === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, tree.tag) : document.createElement(tree.tag);
}

/**
 * Gives each child a key. Without one of its own it gets its position, in which omitted children
 * count, so that a sibling that comes and goes displaces nothing.
 * @param {Child[]} children
 * @param {string} prefix
 * @param {Map<string, Tree | string>} into
 */
function flatten(children, prefix, into) {
  for (const [index, child] of children.entries()) {
    if (child === false || child === null || child === undefined || child === "") continue;
    if (typeof child !== "object") into.set(`${prefix}${index}`, String(child));
    else if (!("tag" in child)) flatten(Array.from(child), `${prefix}${index}.`, into);
    else into.set(`${prefix}${child.tag} ${String(child.attributes.key ?? index)}`, child);
  }
  return into;
}

/**
 * @param {Element} element
 * @param {Tree} tree
 * @param {Tree | undefined} before
 */
function update(element, { attributes, children }, before) {
  // The options of a `select` must exist before its value is set.
  patch(element, children);
  for (const name of Object.keys({ ...before?.attributes, ...attributes })) {
    const value = attributes[name];
    if (name === "value" && element.matches("input, select")) {
      // The user changes the property, which then no longer follows the attribute.
      if (Reflect.get(element, name) !== value) Reflect.set(element, name, value);
    } else if (name === "key" || value === before?.attributes[name]) continue;
    else if (name === "initial") Reflect.set(element, "value", value);
    else if (name.startsWith("on")) Reflect.set(element, name, value ?? null);
    else if (value === false || value === null || value === undefined)
      element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
}

/**
 * Returns the text of a description.
 * @param {Child} child
 * @returns {string}
 */
export function textOf(child) {
  if (child === false || child === null || child === undefined) return "";
  if (typeof child !== "object") return String(child);
  return Array.from("tag" in child ? child.children : child, textOf).join("");
}

/**
 * Has screen readers speak a sentence at their next pause.
 * @param {string} sentence
 */
export function announce(sentence) {
  document.getElementById("announcer")?.replaceChildren(sentence);
}
