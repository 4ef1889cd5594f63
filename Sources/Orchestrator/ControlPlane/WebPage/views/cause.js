// Why a pod has trouble: the server's verdict, the newest events and the last log lines.

import { send } from '../api.js';
import { h } from '../dom.js';
import { short } from '../format.js';
import { Event, objectPath, Pod } from '../kinds.js';
import { poll, repeat } from '../live.js';
import { may } from '../rights.js';
import { objectAddress } from '../routes.js';
import { card, empty, loaded } from '../widgets.js';
import { eventsOf } from './events.js';
import { CONTROLS } from './logs.js';

const EVENTS = 5;
const LINES = 10;

/** `{ cause, container, previous }`, or undefined while the pod has no trouble. */
export function causeOf({ metadata: { namespace, name } }) {
  const { value } = poll('/data/cause', { namespace, name });
  return value?.cause ? value : undefined;
}

function lastLines(pod, { container, previous }) {
  const path = objectPath(Pod, pod.metadata, 'log');
  const query = { container, previous, tailLines: LINES, limitBytes: 8192 };
  const source = repeat([path, query], 5000, async (signal) => (await send(path, { query, signal })).text());
  const draw = (text) => (text ? h('div.code.console.log.brief', null,
    text.trimEnd().split('\n').map((line) => h('div', null, short(line.replace(CONTROLS, ''), 500))))
    : empty('The log is empty.'));
  return card(`Last log lines of ${container}`, loaded(source, draw), ['Whole log', objectAddress(pod, 'logs')]);
}

export function troubleCards(pod) {
  const trouble = causeOf(pod);
  const { namespace, name } = pod.metadata;
  return trouble && [
    may('list', Event, { namespace })
      && card('Newest events', eventsOf(pod, EVENTS), ['All events', objectAddress(pod, 'events')]),
    trouble.container && may('get', Pod, { namespace, name }, 'log') && lastLines(pod, trouble),
  ];
}
