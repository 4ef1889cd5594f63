// Describes elements, and brings the document in line with a description. What stays the same is not touched, so
// focus and selection survive every change. A string only ever becomes a text node or an attribute's value.

const SVG_TAGS = new Set(['svg', 'path']);
/** Set as properties: as attributes they would only be defaults. */
const PROPERTIES = new Set(['value', 'checked', 'selected']);

class Description {
  constructor(tag, attributes, children) {
    Object.assign(this, { tag, attributes, children });
  }
}

/**
 * `h('a.button', { href }, 'text')`. Children are descriptions, text, arrays of them, or nodes that look after
 * themselves. `key` tells siblings apart; `vars` sets CSS variables; `onclick` and its like take functions.
 */
export function h(name, attributes, ...children) {
  const [tag, ...classes] = name.split('.');
  const all = [...classes, attributes?.class].filter(Boolean).join(' ');
  return new Description(tag, { ...attributes, class: all || null }, children);
}

/** Makes `children` the children of `parent`. */
export function render(parent, ...children) {
  const old = new Map([...parent.childNodes].map((node) => [node.identity ?? node, node]));
  const nodes = [];
  const visit = (child, place) => {
    if (child === null || child === undefined || child === false || child === '') return;
    if (Array.isArray(child)) return child.forEach((each, index) => visit(each, `${place}.${index}`));
    if (child instanceof Node) {
      old.delete(child);
      return void nodes.push(child);
    }
    const isElement = child instanceof Description;
    const identity = isElement ? `${child.tag} ${child.attributes.key ?? place}` : place;
    const node = old.get(identity) ?? (isElement ? create(child.tag) : document.createTextNode(''));
    old.delete(identity);
    node.identity = identity;
    if (isElement) update(node, child);
    else setText(node, typeof child === 'object' ? JSON.stringify(child) : String(child));
    nodes.push(node);
  };
  visit(children, '');
  for (const node of old.values()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** A real element, for parts that manage their own content. */
export function element(description) {
  const node = create(description.tag);
  update(node, description);
  return node;
}

function create(tag) {
  return SVG_TAGS.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
}

function setText(node, text) {
  if (node.data !== text) node.data = text;
}

function update(node, { attributes, children }) {
  const before = node.described ?? {};
  node.described = attributes;
  render(node, children);
  for (const name of Object.keys({ ...before, ...attributes })) {
    const value = attributes[name];
    if (name === 'key' || value === before[name]) continue;
    if (name === 'vars') {
      for (const [variable, text] of Object.entries(value ?? {})) node.style.setProperty(`--${variable}`, text);
    } else if (name.startsWith('on')) {
      node[name] = value ?? null;
    } else if (PROPERTIES.has(name)) {
      if (node[name] !== value) node[name] = value ?? '';
    } else if (value === null || value === undefined || (value === false && !name.startsWith('aria-'))) {
      node.removeAttribute(name);
    } else {
      node.setAttribute(name, value);
    }
  }
}
