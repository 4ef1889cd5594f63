// Requests to the API server, with the page's half of the session.

const KEY = 'martlet.key';

/** Tells of what may mean that the server or the session is gone. `session.js` finds out. */
export const doubts = new EventTarget();

export class ApiError extends Error {
  /** `status` is 0 where no answer came. */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** An answer that began, and did not come to its end. */
export class BrokenAnswer extends ApiError {
  constructor() {
    super(0, 'The connection broke.');
  }
}

function broken() {
  throw new BrokenAnswer();
}

export const sessionKey = () => localStorage.getItem(KEY);

export function setSessionKey(key) {
  if (key) localStorage.setItem(KEY, key);
  else localStorage.removeItem(KEY);
}

/** A query string. Empty values are left out, and an array repeats its name. */
export function queryText(query = {}) {
  const pairs = Object.entries(query).flatMap(([name, value]) => [value].flat().map((each) => [name, each]));
  const text = String(new URLSearchParams(pairs.filter(([, value]) => value || value === 0)));
  return text && `?${text}`;
}

/**
 * Browsers drop their connections when the machine's network changes, as it does with each pod of a local cluster.
 * Trying again is safe: each write of the page sets a value, or names the uid or version that it is meant for.
 * A request that `creates` an object is sent only once.
 */
async function fetchPatiently(address, options) {
  for (const pause of [100, 400]) {
    try {
      return await fetch(address, options);
    } catch {
      await sleep(pause, options.signal);
    }
  }
  return fetch(address, options);
}

/** Sends a request to `/ui` + `path`. Resolves to the response where it is a success. */
export async function send(path, { method = 'GET', query, body, type, accept, signal, creates } = {}) {
  // A browser resolves dots even when they are escaped, and an empty name would address the whole collection.
  if (/\/\.{0,2}(\/|$)|%2F|%25/.test(path)) throw new ApiError(400, 'No object can have this name.');
  const headers = { 'Martlet-Key': sessionKey() ?? 'none', Accept: accept ?? 'application/json, */*' };
  if (body !== undefined) headers['Content-Type'] = type ?? 'application/json';
  const own = { pretty: 'false', fieldManager: (creates || ['PUT', 'PATCH'].includes(method)) && 'martlet-ui' };
  const text = typeof body === 'object' ? JSON.stringify(body) : body;
  const address = `/ui${path}${queryText({ ...query, ...own })}`;
  let error;
  try {
    const response = await (creates ? fetch : fetchPatiently)(address, { method, headers, body: text, signal });
    if (response.ok) return response;
    const status = await response.json().catch(() => null);
    error = new ApiError(response.status, status?.message ?? `The server answered ${response.status}.`);
  } catch {
    error = new ApiError(0, 'The API server does not answer.');
  }
  if ([0, 401, 503].includes(error.status) && !signal?.aborted && path !== '/session') {
    doubts.dispatchEvent(new Event('doubt'));
  }
  throw error;
}

/** A list of a built-in kind names that kind only once. Links and summaries need it in each item. */
function withKinds(answer) {
  if (!answer?.kind?.endsWith('List') || !Array.isArray(answer.items)) return answer;
  const type = { apiVersion: answer.apiVersion, kind: answer.kind.replace(/List$/, '') };
  return { ...answer, items: answer.items.map((item) => ({ ...type, ...item })) };
}

export async function call(path, options) {
  return withKinds(JSON.parse(await (await send(path, options)).text().catch(broken)));
}

/** As `call`, but integers beyond 2^53 stay what they are: for objects that are written back. */
export async function callExactly(path, options) {
  const text = await (await send(path, options)).text().catch(broken);
  return JSON.parse(text, (_, value, context) =>
    typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source)
      ? BigInt(context.source) : value);
}

/** The lines of a streamed answer, in batches as they come. Of a line, `longest` characters are kept. */
export async function* lines(response, longest = Infinity) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const cut = (line) => (line.length > longest ? `${line.slice(0, longest)}…` : line);
  let rest = '';
  try {
    for (let piece; !(piece = await reader.read().catch(broken)).done;) {
      const batch = piece.value.split('\n');
      batch[0] = rest + batch[0];
      rest = cut(batch.pop());
      yield batch.map(cut);
    }
    if (rest) yield [rest];
  } finally {
    reader.cancel().catch(() => {});
  }
}

export function openSocket(path, query, protocol) {
  const address = `wss://${location.host}/ui${path}${queryText(query)}`;
  const socket = new WebSocket(address, [protocol, `martlet-key.${sessionKey()}`]);
  socket.binaryType = 'arraybuffer';
  return socket;
}

/** Resolves after a time, or at once when `signal` aborts. */
export function sleep(milliseconds, signal) {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, milliseconds);
    signal?.addEventListener('abort', end);
  });
}
