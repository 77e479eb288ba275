// --- Stored values ------------------------------------------------------------------------

/**
 * An item of /v1/handlers/JOB/values, and the answer of /v1/handlers/JOB/value.
 * @typedef {{key: string, key_base64?: string}} StoredKey
 * @typedef {StoredKey & {value: string, value_base64?: string, expires?: string}} StoredValue
 */

/**
 * keyInQuery escapes each byte of a key that is not text.
 * @param {StoredKey} k
 */
const keyInQuery = (k) => (k.key_base64 ? [...atob(k.key_base64)].map((c) => '%' + c.charCodeAt(0).toString(16).padStart(2, '0')).join('') : q(k.key));

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} job
 * @param {URLSearchParams} params
 */
async function valuesView(show, job, params) {
  const path = '/v1/handlers/' + q(job);
  const filter = {prefix: params.get('prefix') || '', queue: params.get('queue')};
  const here = (/** @type {object} */ more) => address('#/values/' + q(job), {...filter, ...more});
  const pathOf = (/** @type {StoredKey} */ k) => `${path}/value?key=${keyInQuery(k)}&queue=${q(filter.queue || '')}`;
  /** @type {Map<string, StoredValue>} */
  const opened = new Map();
  /** @param {StoredKey} k */
  const row = (k) => {
    const name = k.key || keyInQuery(k), v = opened.get(pathOf(k));
    const open = async () => { opened.set(pathOf(k), await api(pathOf(k), 'GET', undefined)); await refresh(); };
    const remove = async () => {
      if (!await sure(`Delete ${clip(name)}?`, 'The handler will no longer find this value. This cannot be undone.', 'Delete', 'danger')) return;
      await api(pathOf(k), 'DELETE', undefined);
      await refresh();
    };
    return el('tr', {key: pathOf(k)}, prose(el('code', {}, name)),
      prose(v ? [v.value_base64 && muted('Base64:'), pre(v.value_base64 || v.value), v.expires && muted('expires ', when(v.expires))] : act('Show', open, '')),
      el('td', {class: 'actions'}, may('operate') && act('Delete', remove, 'danger')));
  };
  const refresh = async () => {
    const {items, next} = await api(address(path + '/values', {...filter, after: params.get('after')}), 'GET', undefined);
    const onchange = (/** @type {{target: HTMLInputElement}} */ e) => { location.hash = here({prefix: e.target.value}); };
    show(heading('Values of ' + clip(job), next && link('Next page', here({after: next}))),
      el('div', {key: 'filters', class: 'filters'}, el('label', {}, 'Keys that begin with', el('input', {type: 'search', value: filter.prefix, onchange}))),
      items.length ? table('Values', [['Key'], ['Value'], ['']], items.map(row)) : empty('The handler has stored no such value.'));
  };
  await refresh();
}

featureViews.values = valuesView;
