// Summaries of nodes, namespaces, quotas and permissions.

import { h } from '../dom.js';
import { short } from '../format.js';
import { fieldIs, Node, Pod, watchKind } from '../kinds.js';
import { poll } from '../live.js';
import { may } from '../rights.js';
import { address } from '../routes.js';
import { nodeMeters } from '../views/nodes.js';
import { SECTIONS } from '../views/resources.js';
import { branch, growing } from '../views/tree.js';
import { card, empty, loaded, podBar, podTotal } from '../widgets.js';
import { chips, code, pairs, refer, stack, tableCard, users } from './parts.js';

const RBAC = 'rbac.authorization.k8s.io';

function nodeParts(name) {
  const row = may('list', Node) && poll('/data/nodes', { name, limit: 1, exact: true }).value?.items[0];
  const { limit, more } = growing(name);
  const pods = may('list', Pod) && watchKind(Pod, '', { fieldSelector: fieldIs('spec.nodeName', name), limit });
  return [
    row && h('div.tiles', null, nodeMeters(row).map((meter, index) =>
      h('section.card.tile', null, h('h2', null, ['CPU', 'Memory', 'Pods'][index]), meter))),
    pods && card('Pods on this node', loaded(pods, ({ items, hasMore }) => (items.length
      ? h('ul.tree', null, items.map((pod) => branch(pod, { namesNamespaces: true })), hasMore && more('pods'))
      : empty('None.')))),
  ];
}

const node = ({ metadata, spec, status }) => ({
  lead: nodeParts(metadata.name),
  facts: [
    ['Addresses', status?.addresses?.map((each) => each.address).join(', ')], ['Pod CIDR', spec?.podCIDR],
    ['Kubelet', status?.nodeInfo?.kubeletVersion], ['Runtime', status?.nodeInfo?.containerRuntimeVersion],
    ['System', status?.nodeInfo?.osImage], ['Kernel', status?.nodeInfo?.kernelVersion],
    ['Allocatable', pairs(status?.allocatable)],
    ['Taints', chips(spec?.taints?.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ''}:${effect}`))],
  ],
});

function namespaceSummary({ metadata: { name: namespace } }) {
  const counts = may('list', Pod, { namespace }) && poll('/data/pods', { namespace }).value?.counts;
  return {
    facts: [
      ['Pods', counts && (podTotal(counts) ? podBar(counts) : 'None')],
      ['Contents', stack([h('a', { href: address(['workloads', namespace]) }, 'Workloads'),
        ...SECTIONS.map(({ name, title }) => h('a', { href: address([name], { namespace }) }, title))])],
    ],
  };
}

const quota = ({ spec, status }) => ({
  facts: [['Scopes', chips(spec?.scopes)]],
  cards: tableCard('Quota', ['Resource', 'Used', 'Limit'],
    Object.entries(spec?.hard ?? {}).map(([name, limit]) => [code(name), status?.used?.[name], limit])),
});

const limitRange = ({ spec }) => ({
  cards: tableCard('Limits', ['Type', 'Minimum', 'Maximum', 'Default request', 'Default limit'],
    spec?.limits?.map((each) => [each.type, ...[each.min, each.max, each.defaultRequest, each.default].map(pairs)])),
});

const account = ({ metadata: { name, namespace }, imagePullSecrets, automountServiceAccountToken }) => ({
  facts: [
    ['User name', code(`system:serviceaccount:${namespace}:${name}`)],
    ['Token in pods', automountServiceAccountToken === false ? 'No' : 'Yes'],
    ['Pull secrets', stack(imagePullSecrets?.map((each) => refer('Secret', each.name, namespace)))],
    ['Used by pods', users(Pod, namespace, (spec) => spec.serviceAccountName === name)],
  ],
});

const role = ({ rules }) => ({
  lead: tableCard('Permissions', ['Resources', 'API groups', 'Names', 'Verbs'], rules?.map((rule) => [
    rule.resources ?? rule.nonResourceURLs, rule.apiGroups?.map((group) => group || 'core'),
    rule.resourceNames, rule.verbs,
  ].map((texts) => chips(texts))), 'None.'),
});

const binding = ({ metadata, roleRef, subjects }) => ({
  facts: [['Grants', [`${roleRef.kind} `,
    refer(`${RBAC}/${roleRef.kind}`, roleRef.name, roleRef.kind === 'Role' && metadata.namespace)]]],
  cards: tableCard('Subjects', ['Name', 'Kind', 'Namespace'], subjects?.map(({ kind, name, namespace }) =>
    [kind === 'ServiceAccount' ? refer(kind, name, namespace ?? metadata.namespace) : short(name), kind, namespace]),
  'Nobody.'),
});

const definition = ({ spec: { group, names, scope, versions } }) => ({
  facts: [['Objects', h('a', { href: address(['resources', group, names.kind]) }, names.kind)], ['Scope', scope],
    ['Served versions', chips(versions.filter(({ served }) => served).map(({ name }) => name))]],
});

export default {
  Node: node, Namespace: namespaceSummary, ResourceQuota: quota, LimitRange: limitRange, ServiceAccount: account,
  [`${RBAC}/Role`]: role, [`${RBAC}/ClusterRole`]: role, [`${RBAC}/RoleBinding`]: binding,
  [`${RBAC}/ClusterRoleBinding`]: binding, 'apiextensions.k8s.io/CustomResourceDefinition': definition,
};
