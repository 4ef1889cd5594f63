// Shows the problems of a node's machine, as `martlet doctor` prints them on that machine.

import { h } from '../dom.js';
import { count } from '../format.js';
import { once } from '../live.js';
import { badge, button, card, loaded, note, table } from '../widgets.js';

/** The worst first. */
const STATUSES = [
  { status: 'failure', tone: 'bad', word: 'Failure' },
  { status: 'warning', tone: 'warn', word: 'Warning' },
  { status: 'skipped', tone: 'off', word: 'Skipped' },
  { status: 'ok', tone: 'good', word: 'OK' },
];

function report({ findings }) {
  const groups = STATUSES.map(({ status }) => findings.filter((each) => each?.status === status));
  const [failures, warnings, skipped] = groups.map((group) => group.length);
  const rows = groups.flatMap((group, index) => group.map(({ check, reason, cause, remedy }) => ({
    cells: [check, badge(STATUSES[index]), [reason && h('strong.line', null, reason), cause], remedy],
  })));
  return [
    note(failures ? 'bad' : warnings ? 'warn' : skipped ? 'info' : 'good',
      `${count(failures, 'failure')}, ${count(warnings, 'warning')}, ${skipped} skipped.`),
    card('Findings', table(['Check', 'Status', 'Finding', 'Remedy'], rows)),
  ];
}

export function doctorTab({ object: { metadata: { name, uid } } }) {
  const [source, again] = once(uid, '/data/doctor', { name });
  return [
    h('div.toolbar', null,
      h('p', null, 'The node runs ', h('code', null, 'martlet doctor'), ', which takes a few seconds.'),
      button('Check again', again)),
    loaded(source, report),
  ];
}
