// The order of a table's rows. In the URL it is `sort=Age`, or `sort=-Age` for descending order.

import { quantity } from './format.js';

const SECONDS = { y: 31536000, d: 86400, h: 3600, m: 60, s: 1 };
const DURATION_COLUMNS = /^(Age|Duration|Last Schedule|Last Seen)$/i;
const { compare } = new Intl.Collator('en', { numeric: true });

/** A cell's numeric value, or else its text. The column decides whether `5m` means minutes or thousandths. */
function rank(cell, column) {
  const text = String(cell ?? '');
  if (DURATION_COLUMNS.test(column) && /^(\d+[ydhms])+$/.test(text)) {
    return [...text.matchAll(/(\d+)(\D)/g)].reduce((sum, [, value, unit]) => sum + value * SECONDS[unit], 0);
  }
  // Restarts are printed as `3 (5m ago)`.
  const amount = /^(-?\d+(?:\.\d+)?(?:[mk]|[KMGTPE]i?)?)(?: \(.*\))?$/.exec(text);
  return amount ? quantity(amount[1]) : text;
}

/** `cellOf(row, column)` finds a row's cell. Numbers come before texts. */
export function sorted(rows, sort, cellOf) {
  const [column, sign] = sort.startsWith('-') ? [sort.slice(1), -1] : [sort, 1];
  const order = (a, b) =>
    (typeof a !== typeof b ? compare(typeof a, typeof b) : typeof a === 'number' ? a - b : compare(a, b));
  return rows.map((row) => [rank(cellOf(row, column), column), row])
    .sort(([a], [b]) => sign * order(a, b)).map(([, row]) => row);
}
