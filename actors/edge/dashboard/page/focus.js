// Keeps the keyboard's place on the page while its elements change.

/** Fields are no stand-ins, because a phone opens its keyboard or a picker when one gets the focus. */
const STAND_INS = "a[href], button, [tabindex]";

/**
 * Runs a change of the document. An element loses the focus when it moves among its siblings, and
 * gets it back here. If it is gone, as a link "Close" is after its use, the nearest earlier element
 * that has stayed gets the focus. Otherwise the next Tab would start from the top of the page.
 * @param {HTMLElement} root
 * @param {() => void} change
 */
export function keepFocus(root, change) {
  const focused = document.activeElement;
  if (!focused || !root.contains(focused)) {
    change();
    return;
  }
  const all = [...root.querySelectorAll(`${STAND_INS}, :focus`)];
  const candidates = [focused, ...all.slice(0, Math.max(0, all.indexOf(focused))).reverse()];
  const main = focused.closest("main");
  change();
  if (document.activeElement !== document.body) return;
  // Another view begins at its heading.
  const isNewView = focused.matches("h1") || main?.isConnected === false;
  if (isNewView) candidates.unshift(...root.querySelectorAll("h1"));
  for (const candidate of candidates) {
    if (candidate instanceof HTMLElement) candidate.focus({ preventScroll: true });
    if (document.activeElement === candidate) return;
  }
}
