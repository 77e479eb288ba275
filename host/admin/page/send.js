// --- Sending ------------------------------------------------------------------------------

// base64 encodes a text as UTF-8.
function base64(text) {
  let bytes = '';
  for (const b of new TextEncoder().encode(text)) bytes += String.fromCharCode(b);
  return btoa(bytes);
}

// headerLines returns the headers that a producer has set, a line for each.
const headerLines = (headers) => Object.entries(headers).filter(([name]) => !/^guesthand-/i.test(name)).flatMap(([name, all]) => all.map((v) => `${name}: ${v}`)).join('\n');

/**
 * withLineEnds gives an edited text the ends of lines that it had before, because a field turns all of them into line feeds.
 * @param {string} edited
 * @param {string} old
 */
function withLineEnds(edited, old) {
  const parts = old.split(/(\r\n?|\n)/); // lines, with their ends in between
  const ends = new Map(parts.flatMap((line, i) => (i % 2 === 0 && parts[i + 1] ? [[line, parts[i + 1]]] : [])));
  return edited.split('\n').map((line, i, all) => (i === all.length - 1 ? line : line + (ends.get(line) || parts[1] || '\n'))).join('');
}

let lastSent = null; // fills the form the next time

/**
 * keptMessage returns what the latest run of a message has kept of it, in the form of a dead letter. It returns null if none has.
 * @param {URLSearchParams} params
 */
async function keptMessage(params) {
  const {items} = await api(address('/v1/runs', {id: params.get('rerun'), queue: params.get('queue'), job: params.get('job')}), 'GET', undefined);
  const run = items.find((/** @type {{message?: object}} */ r) => r.message);
  if (!run) return null;
  const m = run.message;
  const payload = m.payload_base64 ? null : m.payload;
  return {...m, id: run.id, queue: run.queue, job: run.name || run.job, headers: m.headers || {}, payload};
}

/**
 * resendNotes says what the form lacks of a kept message.
 * @param {{id: string, whole: boolean, withheld?: string[]}} kept
 */
const resendNotes = (kept) => [
  el('p', {}, `This sends ${kept.id} again as a new message, so the handler does the work again.`),
  !kept.whole && el('p', {class: 'warn'}, 'The ledger has only a part of the payload: it was cut off, or had secrets or redacted fields. Enter the whole payload.'),
  kept.withheld && el('p', {class: 'warn'}, `The ledger has not kept these headers. Add them if the handler needs them: ${kept.withheld.join(', ')}`)];

/**
 * copyHeaders returns the headers that mark a message as a copy, which no other reader of the queue's stream gets.
 * @param {{id: string, subject?: string}} original
 */
function copyHeaders({id, subject = ''}) {
  const fits = (/** @type {string} */ text) => /^[!-~]+$/.test(text);
  return {'Guesthand-Resent-From': [fits(id) ? id : ''], ...(fits(subject) && {'Guesthand-First-Subject': [subject]})};
}

/**
 * resentFields returns what a message needs if it repeats a kept one. It gets an id of its own, even if a header has one.
 * @param {{id: string, headers: Record<string, string[]>}} kept
 * @param {Record<string, string[]>} headers from the form, which leaves out those of guesthand
 */
function resentFields(kept, headers) {
  const own = Object.entries(kept.headers).filter(([name]) => /^guesthand-/i.test(name));
  const id = [...crypto.getRandomValues(new Uint8Array(16))].map((b) => b.toString(16).padStart(2, '0')).join('');
  const hasID = Object.keys(headers).some((name) => name.toLowerCase() === 'ce-id');
  return {headers: {...Object.fromEntries(own), ...copyHeaders(kept), ...headers}, ...(hasID && {id})};
}

/** @type {(name: string, label: string, value: string, more?: object) => unknown} */
const formInput = (name, label, value, more) => el('label', {}, label, el('input', {name, value, autocomplete: 'off', ...more}));
/** @type {(name: string, label: string, value: string, rows: number) => unknown} */
const formArea = (name, label, value, rows) => el('label', {}, label, el('textarea', {name, rows, spellcheck: 'false', class: 'mono'}, document.createTextNode(value)));

/**
 * headersIn reads one header from each line of a text. It reports a wrong line, and then returns nothing.
 * @param {string} text
 */
function headersIn(text) {
  const headers = Object.create(null);
  for (const line of text.split('\n').filter((l) => l.trim())) {
    const at = line.indexOf(':');
    const name = line.slice(0, at).trim();
    if (at < 1) return note(`The header "${line}" has no colon.`, 'bad');
    headers[name] = (headers[name] || []).concat(line.slice(at + 1).trim());
  }
  return headers;
}

// sendView shows the form to send a message. from is the queue and entry of a dead letter that fills it. The parameter rerun
// is the id of a message that fills it from the ledger.
async function sendView(show, from, params) {
  if (!may('send') || from.includes('/') && !may('operate')) return show(empty('This token may not send that.'));
  const [, queue, entry] = from.match(/^([^/]*)\/?(.*)$/);
  const kept = params.has('rerun') && await keptMessage(params);
  if (kept === null) return show(empty('The ledger has no payload of this message, or this token may not see it.'));
  const old = entry ? (await api(`/v1/queues/${q(queue)}/dead/${q(entry)}`)).items[0] : kept || lastSent;
  let busy = false;
  const send = async (e) => {
    e.preventDefault();
    if (busy) return;
    const f = Object.fromEntries(new FormData(e.target));
    const headers = headersIn(f.headers);
    if (!headers) return;
    if (f.payload === old?.payload?.replace(/\r\n?/g, '\n')) f.payload = old.payload;
    else if (old?.payload) f.payload = withLineEnds(f.payload, old.payload);
    const binary = old && old.payload == null && !f.payload;
    const m = {job: f.job.trim(), key: f.key, headers, payload_base64: binary ? old.payload_base64 : base64(f.payload)};
    if (kept && !kept.whole && (binary || f.payload === kept.payload)) return note('This is only a part of the payload. Enter all of it.', 'bad');
    if (kept) Object.assign(m, resentFields(kept, headers));
    else if (entry) m.headers = {...copyHeaders(old), ...headers};
    if (f.at) m.not_before = fromField(f.at);
    busy = true; // until the next view replaces this form
    try {
      const [sent] = (await api(`/v1/queues/${q(f.queue)}/messages`, 'POST', {messages: [m]})).messages;
      if (sent.error) throw new Error(sent.error.text);
      lastSent = {queue: f.queue, job: m.job, payload: binary ? null : f.payload, payload_base64: m.payload_base64, headers};
      note(sent.duplicate ? 'The broker already has a message with this key.' : 'Sent.');
      if (sent.id) location.hash = '#/runs/' + q(sent.id);
      else busy = false;
    } catch (err) {
      busy = false;
      note(err.message, 'bad');
    }
  };
  show(heading('Send a message'), el('form', {class: 'panel form', onsubmit: send}, kept && resendNotes(kept),
    el('label', {}, 'Queue', el('select', {name: 'queue'}, overview.queues.map((s) => el('option', {selected: s.queue === (queue || params.get('queue') || old?.queue)}, s.queue)))),
    formInput('job', 'Job', old ? old.job : params.get('job') || '', {required: true, list: 'jobs'}), el('datalist', {id: 'jobs'}, overview.handlers.map((h) => el('option', {value: h.job}))),
    formArea('payload', old && old.payload == null ? 'Payload (empty: the same bytes as before, which are not text)' : 'Payload', old && old.payload || '', 10),
    formArea('headers', 'Headers, one in each line, such as X-Customer: acme', old ? headerLines(old.headers) : '', 3),
    formInput('key', 'Key (optional): the broker drops a second message with the same key', ''), formInput('at', 'Not before (optional)', '', {type: 'datetime-local', step: 1}),
    el('button', {class: 'strong'}, 'Send')));
}
