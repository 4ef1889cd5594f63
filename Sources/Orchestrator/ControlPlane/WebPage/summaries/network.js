// Summaries of Services, Ingresses and network policies.

import { EndpointSlice, Ingress, selectorText, watchKind } from '../kinds.js';
import { may } from '../rights.js';
import { reachNote } from '../views/reach.js';
import { badge, link } from '../widgets.js';
import { chips, code, pairs, refer, selectedPods, selection, stack, tableCard, users } from './parts.js';

const SERVICE_LABEL = 'kubernetes.io/service-name';

const balancerAddresses = (status) => status?.loadBalancer?.ingress?.map(({ ip, hostname }) => ip ?? hostname) ?? [];

function endpointsCard(slices) {
  return tableCard('Endpoints', ['Address', 'State', 'Ports', 'Pod', 'Node'], slices.flatMap(({ endpoints, ports }) =>
    (endpoints ?? []).map(({ addresses, conditions, targetRef, nodeName }) => [
      code(addresses[0]),
      badge(conditions?.terminating ? { tone: 'busy', word: 'Stopping' }
        : conditions?.ready === false ? { tone: 'warn', word: 'Not ready' } : { tone: 'good', word: 'Ready' }),
      ports?.map(({ port }) => port).join(', '), targetRef?.name && link(targetRef), refer('Node', nodeName),
    ])), 'No endpoints.');
}

/** `{ host, path, pathType, backend }` of each path, and of the default backend. */
const pathsOf = ({ rules = [], defaultBackend }) => [
  ...rules.flatMap(({ host, http }) => http?.paths.map((path) => ({ host, ...path })) ?? []),
  ...(defaultBackend ? [{ pathType: 'Default backend', backend: defaultBackend }] : []),
];

function service(object) {
  const { metadata: { name, namespace }, spec, status } = object;
  const slices = spec.type !== 'ExternalName' && may('list', EndpointSlice, { namespace })
    && watchKind(EndpointSlice, namespace, { labelSelector: `${SERVICE_LABEL}=${name}` }).value;
  return {
    lead: reachNote(object),
    facts: [
      ['Type', spec.clusterIP === 'None' ? 'Headless' : spec.type], ['DNS name', code(`${name}.${namespace}.svc`)],
      ['Alias for', code(spec.externalName)], ['Cluster address', spec.clusterIP !== 'None' && chips(spec.clusterIPs)],
      ['External address', chips([...balancerAddresses(status), ...spec.externalIPs ?? []])],
      ['Selector', pairs(spec.selector) || 'None'],
      ['Session affinity', spec.sessionAffinity !== 'None' && spec.sessionAffinity],
      ['Ingresses', users(Ingress, namespace, (each) => pathsOf(each).some((it) => it.backend.service?.name === name))],
    ],
    cards: [
      tableCard('Ports', ['Port', 'Name', 'Target port', 'Node port', 'Application protocol'], spec.ports?.map((port) =>
        [`${port.port}/${port.protocol}`, port.name, port.targetPort, port.nodePort, port.appProtocol])),
      slices && endpointsCard(slices.items),
    ],
  };
}

function ingress(object) {
  const { metadata: { namespace, annotations }, spec, status } = object;
  const className = annotations?.['kubernetes.io/ingress.class'] ?? spec.ingressClassName;
  return {
    lead: reachNote(object),
    facts: [['Class', refer('networking.k8s.io/IngressClass', className)],
      ['Addresses', chips(balancerAddresses(status))]],
    cards: [
      tableCard('Rules', ['Host', 'Path', 'Match', 'Backend', 'Port'],
        pathsOf(spec).map(({ host, path, pathType, backend: { service: to, resource } }) => [
          host || 'Any', code(path), pathType,
          to ? refer('Service', to.name, namespace) : `${resource?.kind} ${resource?.name}`,
          to?.port?.name ?? to?.port?.number,
        ])),
      tableCard('TLS', ['Hosts', 'Secret'], spec.tls?.map(({ hosts, secretName }) =>
        [stack(hosts) || 'The rules’ hosts', refer('Secret', secretName, namespace) || 'The default certificate'])),
    ],
  };
}

function policy({ metadata, spec }) {
  const some = (noun, selector) => (selectorText(selector) ? [`${noun} with `, selection(selector)] : `all ${noun}`);
  const peer = ({ ipBlock, podSelector, namespaceSelector }) => (ipBlock
    ? [code(ipBlock.cidr), ipBlock.except && [' except ', code(ipBlock.except.join(', '))]]
    : [some('pods', podSelector), ' in ',
      namespaceSelector ? some('namespaces', namespaceSelector) : metadata.namespace]);
  const range = ({ port = 'all', endPort, protocol }) => `${port}${endPort ? `–${endPort}` : ''}/${protocol}`;
  const side = (type, title, end) => spec.policyTypes.includes(type) && tableCard(title, [end, 'Ports'],
    spec[type.toLowerCase()]?.map((rule) =>
      [stack(rule[end.toLowerCase()]?.map(peer)) || 'Anywhere', chips(rule.ports?.map(range)) || 'All']),
    'This policy allows none.');
  return {
    facts: [['Applies to', selection(spec.podSelector, 'All pods')], ['Restricts', spec.policyTypes.join(', ')]],
    cards: [side('Ingress', 'Allowed incoming connections', 'From'),
      side('Egress', 'Allowed outgoing connections', 'To')],
    last: selectedPods(metadata, selectorText(spec.podSelector)),
  };
}

export default {
  Service: service, 'networking.k8s.io/Ingress': ingress, 'networking.k8s.io/NetworkPolicy': policy,
  'discovery.k8s.io/EndpointSlice': (slice) => ({
    facts: [['Service', refer('Service', slice.metadata.labels?.[SERVICE_LABEL], slice.metadata.namespace)]],
    cards: endpointsCard([slice]),
  }),
};
