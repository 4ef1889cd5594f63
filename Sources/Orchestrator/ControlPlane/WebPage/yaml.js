// Writes values as YAML. The server reads it back, so whatever could be taken for something else is quoted.

const WORDS = /^(y|n|yes|no|on|off|true|false|null)$/i;
const PLAIN = /^([A-Za-z/_]|--?[A-Za-z]|\d+(m|[kMGT]i?)$)[\w ./:@=+%-]*$/;
/** What YAML forbids or takes for a line's end, and what would hide or reorder text on the screen. */
const UNSEEN = /[\x00-\x09\x0b-\x1f\x7f-\xa0\u200b-\u200f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/g;

function quoted(text) {
  if (PLAIN.test(text) && !WORDS.test(text) && !/: |[: ]$|^_[\d_.]*$/.test(text)) return text;
  return JSON.stringify(text).replace(UNSEEN, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

function scalar(value, indent) {
  if (typeof value === 'object' && value !== null) return Array.isArray(value) ? '[]' : '{}';
  // YAML 1.1 wants a dot in a number with an exponent.
  if (typeof value !== 'string') return String(value).replace(/^(-?\d)e(?=[+-])/, '$1.0e');
  if (!value.includes('\n') || /^\s|\n\n$|\n +\n?$/.test(value) || value.search(UNSEEN) >= 0) return quoted(value);
  const body = value.replace(/\n$/, '').split('\n').map((line) => line && indent + line).join('\n');
  return `${value.endsWith('\n') ? '|' : '|-'}\n${body}`;
}

const isNested = (value) => typeof value === 'object' && value !== null && Object.keys(value).length > 0;

/** The first line comes without its indentation. */
function block(value, indent) {
  const deeper = `${indent}  `;
  if (!isNested(value)) return scalar(value, indent);
  const entries = Array.isArray(value)
    ? value.map((item) => `- ${block(item, deeper)}`)
    : Object.entries(value).map(([key, item]) =>
      `${quoted(key)}:${isNested(item) ? `\n${deeper}` : ' '}${block(item, deeper)}`);
  return entries.join(`\n${indent}`);
}

/** An object without the bookkeeping of who set which field, and without the named fields of its metadata. */
export function objectYAML({ apiVersion, kind, metadata, ...rest }, ...omitted) {
  const shown = Object.entries(metadata).filter(([name]) => name !== 'managedFields' && !omitted.includes(name));
  return `${block({ apiVersion, kind, metadata: Object.fromEntries(shown), ...rest }, '')}\n`;
}
