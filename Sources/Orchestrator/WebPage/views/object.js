// One object, with a tab for each way to look at it.

import { actions } from '../actions.js';
import { h } from '../dom.js';
import { short } from '../format.js';
import { discover, Event, fieldIs, knownKind, Node, objectPath, Pod, watchKind } from '../kinds.js';
import { poll } from '../live.js';
import { may } from '../rights.js';
import { address, objectAddress } from '../routes.js';
import { stateOf } from '../states.js';
import { badge, heading, loaded, note } from '../widgets.js';
import { doctorTab } from './doctor.js';
import { yamlTab } from './editor.js';
import { objectEvents } from './events.js';
import { explainTab } from './explain.js';
import { historyTab } from './history.js';
import { logsTab } from './logs.js';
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

/** `[name, label, draw]` of those that the viewer has the rights for. */
function tabsOf(kind, object) {
  const target = { namespace: object.metadata.namespace, name: object.metadata.name };
  const isPod = knownKind(object) === Pod;
  return [
    ['', 'Summary', summaryTab],
    isPod && may('get', Pod, target, 'log') && ['logs', 'Logs', logsTab],
    isPod && may('get', Pod, target, 'exec') && may('create', Pod, target, 'exec')
      && ['terminal', 'Terminal', terminalTab],
    may('list', Event, { namespace: target.namespace }) && ['events', 'Events', objectEvents],
    ['yaml', 'YAML', yamlTab],
    may('list', kind, target) && ['history', 'History', historyTab],
    isPod && may('list', Pod) && may('list', Node) && ['scheduling', 'Scheduling', explainTab],
    knownKind(object) === Node && may('get', Node, target, 'proxy') && ['doctor', 'Doctor', doctorTab],
  ].filter(Boolean);
}

function body(kind, object, tab, query) {
  const tabs = tabsOf(kind, object);
  const draw = tabs.find(([name]) => name === tab)?.[2];
  return [
    h('nav.tabs', { 'aria-label': 'Aspects' }, tabs.map(([name, label]) =>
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
  return [
    h('nav.crumbs', { 'aria-label': 'Place' },
      namespace && [h('a', { href: address(['workloads', namespace]) }, namespace), ' / '],
      h('a', { href: kindName === 'Node' ? '#/nodes' : address(['resources', group, kindName], { namespace }) },
        kindName)),
    heading(short(name, 260), state && h('span.verdict', null, badge(state), state.why),
      object && actions(kind, object)),
    loaded(source, () => (object ? body(kind, object, tab, query)
      : note('info', `There is no such ${kindName}. If it was deleted and is recreated, it appears here.`))),
  ];
}
