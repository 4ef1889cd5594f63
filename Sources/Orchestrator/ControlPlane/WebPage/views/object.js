// One object, with a tab for each way to look at it.

import { actions } from '../actions.js';
import { h } from '../dom.js';
import { short } from '../format.js';
import {
  discover, Event, fieldIs, Ingress, Job, knownKind, Node, objectPath, Pod, Secret, Service, watchKind,
} from '../kinds.js';
import { drawNow, keep, poll } from '../live.js';
import { may } from '../rights.js';
import { address, objectAddress } from '../routes.js';
import { REPLICATED, stateOf } from '../states.js';
import { badge, button, heading, loaded, note } from '../widgets.js';
import { causeOf } from './cause.js';
import { doctorTab } from './doctor.js';
import { yamlTab } from './editor.js';
import { objectEvents } from './events.js';
import { explainTab, mayExplain } from './explain.js';
import { historyTab } from './history.js';
import { logsTab, workloadLogsTab } from './logs.js';
import { REACH_TITLE, reachTab } from './reach.js';
import { sectionOf } from './resources.js';
import { summaryTab } from './summary.js';
import { terminalTab } from './terminal.js';

/** A source whose value is the object, or null where there is none. */
function follow(kind, target) {
  const { value, error } = watchKind(kind, target.namespace, { fieldSelector: fieldIs('metadata.name', target.name) });
  if (error?.status !== 403) return { value: value && (value.items[0] ?? null), error };
  // The right to get it may be all that the viewer has.
  const got = poll(objectPath(kind, target));
  return got.error?.status === 404 ? { value: null } : got;
}

/** A tab that would show a Secret's values waits to be asked. */
const concealed = (draw) => (given) => {
  const state = keep(['concealed', given.object.metadata.uid, draw.name], () => ({ isRevealed: false }));
  if (state.isRevealed || knownKind(given.object) !== Secret) return draw(given);
  return h('section.card', null, h('div.toolbar', null, h('p', null, 'This tab shows the Secret’s values.'),
    button('Reveal', () => {
      state.isRevealed = true;
      drawNow();
    })));
};

/** `[name, label, draw]` of those that the viewer has the rights for. */
function tabsOf(kind, object) {
  const target = { namespace: object.metadata.namespace, name: object.metadata.name };
  const isPod = knownKind(object) === Pod;
  const space = { namespace: target.namespace };
  return [
    ['', 'Summary', summaryTab],
    [Service, Ingress].includes(knownKind(object)) && ['reach', REACH_TITLE, reachTab],
    [...REPLICATED, Job].includes(knownKind(object)) && may('list', Pod, space) && may('get', Pod, space, 'log')
      && ['logs', 'Logs', workloadLogsTab],
    isPod && may('get', Pod, target, 'log') && ['logs', 'Logs', logsTab],
    isPod && may('get', Pod, target, 'exec') && may('create', Pod, target, 'exec')
      && ['terminal', 'Terminal', terminalTab],
    may('list', Event, space) && ['events', 'Events', objectEvents],
    ['yaml', 'YAML', concealed(yamlTab)],
    may('list', kind, target) && ['history', 'History', concealed(historyTab)],
    isPod && mayExplain() && ['scheduling', 'Scheduling', explainTab],
    knownKind(object) === Node && may('get', Node, target, 'proxy') && ['doctor', 'Doctor', doctorTab],
  ].filter(Boolean);
}

function body(kind, object, tab, query) {
  const tabs = tabsOf(kind, object);
  const draw = tabs.find(([name]) => name === tab)?.[2];
  return [
    h('nav.tabs', { 'aria-label': 'Object views' }, tabs.map(([name, label]) =>
      h('a', { key: label, href: objectAddress(object, name), 'aria-current': name === tab && 'page' }, label))),
    h('div.view', { key: `${object.metadata.uid} ${tab}` },
      draw ? draw({ kind, object, query })
        : h('div.loading', null, note('off', 'This tab needs more permissions, or does not exist.'))),
  ];
}

export function objectView([group = '', kindName = '', space = '-', name = '', tab = ''], query) {
  const kinds = discover(group === 'core' ? '' : group);
  const kind = kinds.value?.find((each) => each.kind === kindName);
  const namespace = space === '-' || kind?.namespaced === false ? undefined : space;
  const source = kind ? follow(kind, { namespace, name }) : { value: kinds.value && null, error: kinds.error };
  const object = source.value;
  const state = object && stateOf(object);
  // The page's own words for a pod without a node have the amounts that it needs.
  const cause = object && knownKind(object) === Pod && object.spec.nodeName && causeOf(object)?.cause;
  return [
    h('nav.crumbs', { 'aria-label': 'Breadcrumb' },
      namespace && [h('a', { href: address(['workloads', namespace]) }, namespace), ' / '],
      h('a', { href: address([sectionOf(group, kindName), group, kindName], { namespace }) }, kindName)),
    heading(short(name, 260), state && h('span.verdict', null, badge(state), cause ? short(cause, 500) : state.why),
      object && actions(kind, object)),
    loaded(source, () => (object ? body(kind, object, tab, query)
      : note('info', `There is no such ${kindName}. If it was deleted and is recreated, it appears here.`))),
  ];
}
