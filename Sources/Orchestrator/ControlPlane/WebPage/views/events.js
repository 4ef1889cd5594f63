// Events as they come, the newest first.

import { h } from '../dom.js';
import { number, short } from '../format.js';
import { Event, watchKind } from '../kinds.js';
import { namespacePicker, widestScope } from '../namespaces.js';
import { may } from '../rights.js';
import { setQuery } from '../routes.js';
import { badge, checkbox, empty, heading, link, loaded, when } from '../widgets.js';

const KEPT = 100;

const timeOf = (event) =>
  event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;

export function newestEvents(namespace) {
  return watchKind(Event, namespace, { limit: KEPT, newest: { path: '/data/events', query: { namespace } } });
}

export function eventList(events, { namesObjects = true } = {}) {
  if (!events.length) return empty('No events. They are kept for an hour.');
  return h('ul.feed', null, events.map((event) => {
    const about = event.involvedObject ?? {};
    const times = event.series?.count ?? event.count;
    return h('li', { key: event.metadata.uid },
      h('p', null,
        badge({ tone: event.type === 'Warning' ? 'warn' : 'info', word: short(event.reason || 'Event', 60) }),
        event.type === 'Warning' && h('span.unseen', null, 'Warning'),
        namesObjects && about.kind && about.name && link(about),
        times > 1 && h('small', null, `${number(times)} times`), when(timeOf(event))),
      h('p.why', null, short(event.message, 500)));
  }));
}

/** The newest events of an object, at most `limit`. */
export function eventsOf({ metadata, kind }, limit) {
  // Nodes' events name them by their name, not by their uid.
  const fieldSelector = kind === 'Node'
    ? `involvedObject.kind=Node,involvedObject.name=${metadata.name}` : `involvedObject.uid=${metadata.uid}`;
  const newestFirst = (a, b) => new Date(timeOf(b)) - new Date(timeOf(a))
    || b.metadata.resourceVersion - a.metadata.resourceVersion;
  return loaded(watchKind(Event, metadata.namespace, { fieldSelector, limit: 300 }),
    ({ items }) => eventList(items.toSorted(newestFirst).slice(0, limit), { namesObjects: false }));
}

export const objectEvents = ({ object }) => h('section.card', null, eventsOf(object));

export function eventsView(_, query) {
  const namespace = query.namespace ?? widestScope(Event);
  if (namespace === undefined) return [heading('Events'), loaded({})];
  const isShown = ({ type }) => !query.warnings || type === 'Warning';
  return [
    heading('Events', `The newest ${KEPT}, updated live.`,
      checkbox('Only warnings', query.warnings, (warnings) => setQuery({ warnings })),
      namespacePicker(namespace, (name) => setQuery({ namespace: name }), { offersAll: may('list', Event) })),
    h('section.card', null, loaded(newestEvents(namespace), ({ items }) => eventList(items.filter(isShown)))),
  ];
}
