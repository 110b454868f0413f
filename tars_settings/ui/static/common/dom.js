/** A minimal virtual DOM: elements are plain objects, and `render` patches the document to match them. */

import { fromNow } from "./text.js";

/** Create a virtual element. Children are elements, strings or nested arrays of them. False and null are skipped. */
export function h(tag, props, ...children) {
  return { tag, props, children: children.flat(Infinity).filter((child) => child != null && child !== false) };
}

/** Render a button. Pass an accessible `label` if the text is unclear out of context. */
export const button = (text, onclick, label) => h("button", { type: "button", onclick, "aria-label": label }, text);

/** Render a button for a secondary action. */
export const quietButton = (text, onclick) => h("button", { type: "button", onclick, class: "quiet" }, text);

/** Render user-supplied text, preserving its line breaks and isolating its writing direction. */
export const quote = (text) => h("bdi", { translate: "no" }, text);

/** Render a relative time, with the full date as a tooltip. */
export const time = (unixS) => h("time", { title: new Date(1000 * unixS).toLocaleString() }, fromNow(unixS));

/** Render a paragraph for each non-empty item. */
export const paragraphs = (texts, class_) => texts.filter(Boolean).map((text) => h("p", { class: class_ }, text));

/** Run an action that removes its own button, then move the focus to the element with this ID. */
export function focusAfter(id, action) {
  action();
  document.getElementById(id)?.focus();
}

/**
 * Patch a node's children to match the virtual elements.
 *
 * An element with the same tag and `key` is reused, so it keeps its focus, selection and scroll position. Strings
 * always become text nodes, so untrusted text cannot inject markup.
 */
export function render(parent, children) {
  let next = parent.firstChild;
  // These indexes of keys are built only once a child is out of place, which is rare.
  let keys, nodes;
  for (const child of children) {
    if (!isSame(next, child)) {
      keys ??= new Set(children.map((child) => child.props?.key));
      nodes ??= new Map([...parent.children].map((node) => [node.key, node]));
      while (next?.key && !keys.has(next.key)) next = remove(next);
      const moved = child.props?.key && nodes.get(child.props.key);
      if (!isSame(next, child)) next = parent.insertBefore(isSame(moved, child) ? moved : create(child), next);
    }
    update(next, child);
    next = next.nextSibling;
  }
  while (next) next = remove(next);
}

function remove(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

function create(child) {
  if (!child.tag) return document.createTextNode("");
  const node = document.createElement(child.tag);
  node.key = child.props.key;
  return node;
}

function isSame(node, child) {
  if (!node || !child.tag) return node?.nodeType === Node.TEXT_NODE;
  return node.localName === child.tag && node.key === child.props.key;
}

function update(node, child) {
  if (!child.tag) {
    if (node.data !== String(child)) node.data = child;
    return;
  }
  render(node, child.children);
  const old = node.props ?? {};
  for (const name of Object.keys({ ...old, ...child.props })) {
    const value = child.props[name];
    // Set the `value` of a <progress> as an attribute. Without the attribute, the bar is indeterminate but its property
    // reads 0, so the comparison below would never set a value of 0.
    const isProperty = name === "value" ? child.tag !== "progress" : ["checked", "selected"].includes(name) || name.startsWith("on");
    if (isProperty) {
      if (node[name] !== value) setProperty(node, name, value ?? null);
    } else if (value !== old[name] && name !== "key") {
      if (value == null || value === false) node.removeAttribute(name);
      else node.setAttribute(name, value === true ? "" : value);
    }
  }
  node.props = child.props;
}

/** Set a property. In a focused text field, keep the selection, because a new value moves the caret to the end. */
function setProperty(node, name, value) {
  if (name !== "value" || node !== document.activeElement || node.selectionStart == null) {
    node[name] = value;
    return;
  }
  const { selectionStart: start, selectionEnd: end, selectionDirection: direction } = node;
  const isAllSelected = end - start === node.value.length;
  node.value = value;
  node.setSelectionRange(start, isAllSelected ? node.value.length : end, direction);
}
