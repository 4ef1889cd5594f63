// Numbers and times for people.

// Made once: `toLocaleString` makes one at each call, which costs more than drawing.
const FORMATS = [0, 1, 2, 3].map((maximumFractionDigits) => new Intl.NumberFormat('en-US', { maximumFractionDigits }));

export const number = (value) => FORMATS[value < 1 ? 2 : value < 10 ? 1 : 0].format(value);

export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

/** A unit is `{ size, name }`. This is the one in which a number of bytes reads best. */
export function byteUnit(value) {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), 5);
  return { size: 1024 ** power, name: ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power] };
}

/** For millicores. */
export const CORES = { size: 1000, name: 'cores', one: 'core' };

export function amount(value, { size, name, one = name }) {
  const text = number(value / size);
  return `${text} ${text === '1' ? one : name}`;
}

export const bytes = (value) => amount(value, byteUnit(value));

const SUFFIXES = {
  n: 1e-9, u: 1e-6, m: 1e-3, k: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15, E: 1e18,
  Ki: 2 ** 10, Mi: 2 ** 20, Gi: 2 ** 30, Ti: 2 ** 40, Pi: 2 ** 50, Ei: 2 ** 60,
};

/** The number that a Kubernetes quantity stands for. */
export function quantity(text = '0') {
  return (parseFloat(text) || 0) * (SUFFIXES[/[a-zA-Z]i?$/.exec(text)?.[0]] ?? 1);
}

/** An amount of `cpu`, `memory` or another resource, with enough digits to compare a request with what is free. */
export function resourceAmount(name, value) {
  if (name === 'cpu' && value < 1) return `${Math.round(value * 1000)}m`;
  if (name === 'cpu') return value === 1 ? '1 core' : `${FORMATS[3].format(value)} cores`;
  const unit = /memory|storage|^hugepages-/.test(name) && byteUnit(value);
  return unit ? `${FORMATS[2].format(value / unit.size)} ${unit.name}` : number(value);
}

export function age(time) {
  const seconds = Math.max(0, (Date.now() - new Date(time)) / 1000);
  if (!time || Number.isNaN(seconds)) return '';
  const [size, unit] = [[86400, 'd'], [3600, 'h'], [60, 'min']].find(([each]) => seconds >= each) ?? [1, 's'];
  return `${Math.floor(seconds / size)} ${unit}`;
}

export const clock = (time) => new Date(time).toLocaleTimeString([], { hour12: false });

/** Users' text may be a megabyte long. The YAML has all of it. */
export function short(value, longest = 300) {
  const text = typeof value === 'string' ? value : JSON.stringify(value) ?? '';
  return text.length > longest ? `${text.slice(0, longest)}…` : text;
}
