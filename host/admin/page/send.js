// --- Sending ------------------------------------------------------------------------------

// base64 encodes a text as UTF-8.
function base64(text) {
  let bytes = '';
  for (const b of new TextEncoder().encode(text)) bytes += String.fromCharCode(b);
  return btoa(bytes);
}

// headerLines returns the headers that a producer has set, a line for each.
const headerLines = (headers) => Object.entries(headers).filter(([name]) => !/^guesthand-/i.test(name)).flatMap(([name, all]) => all.map((v) => `${name}: ${v}`)).join('\n');

let lastSent = null; // fills the form the next time

// sendView shows the form to send a message. from is the queue and entry of a dead letter that fills it.
async function sendView(show, from, params) {
  if (!may('send') || from.includes('/') && !may('operate')) return show(empty('This token may not send that.'));
  const [, queue, entry] = from.match(/^([^/]*)\/?(.*)$/);
  const old = entry ? (await api(`/v1/queues/${q(queue)}/dead/${q(entry)}`)).items[0] : lastSent;
  const input = (name, label, value, more) => el('label', {}, label, el('input', {name, value, autocomplete: 'off', ...more}));
  const area = (name, label, value, rows) => el('label', {}, label, el('textarea', {name, rows, spellcheck: 'false', class: 'mono'}, document.createTextNode(value)));
  let busy = false;
  const send = async (e) => {
    e.preventDefault();
    if (busy) return;
    const f = Object.fromEntries(new FormData(e.target));
    const headers = Object.create(null);
    for (const line of f.headers.split('\n').filter((l) => l.trim())) {
      const at = line.indexOf(':');
      const name = line.slice(0, at).trim();
      if (at < 1) return note(`The header "${line}" has no colon.`, 'bad');
      headers[name] = (headers[name] || []).concat(line.slice(at + 1).trim());
    }
    if (f.payload === old?.payload?.replace(/\r\n?/g, '\n')) f.payload = old.payload; // the field changes the ends of lines
    const binary = old && old.payload == null && !f.payload;
    const m = {job: f.job.trim(), key: f.key, headers, payload_base64: binary ? old.payload_base64 : base64(f.payload)};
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
  show(heading('Send a message'), el('form', {class: 'panel form', onsubmit: send},
    el('label', {}, 'Queue', el('select', {name: 'queue'}, overview.queues.map((s) => el('option', {selected: s.queue === (queue || params.get('queue') || old?.queue)}, s.queue)))),
    input('job', 'Job', old ? old.job : params.get('job') || '', {required: true, list: 'jobs'}), el('datalist', {id: 'jobs'}, overview.handlers.map((h) => el('option', {value: h.job}))),
    area('payload', old && old.payload == null ? 'Payload (empty: the same bytes as before, which are not text)' : 'Payload', old && old.payload || '', 10),
    area('headers', 'Headers, one in each line, such as X-Customer: acme', old ? headerLines(old.headers) : '', 3),
    input('key', 'Key (optional): the broker drops a second message with the same key', ''), input('at', 'Not before (optional)', '', {type: 'datetime-local', step: 1}),
    el('button', {class: 'strong'}, 'Send')));
}
