// --- What the token may do ----------------------------------------------------------------

/** @type {{name: string, roles: string[], queues: string[]}} */
let rights = {name: '', roles: [], queues: []};

/**
 * may reports whether the token has a role: anywhere, for a whole queue, or for a job of it.
 * @param {string} role
 * @param {string} [queue]
 * @param {string} [job]
 */
function may(role, queue, job) {
  const limited = queue && rights.queues.length > 0;
  const covers = (/** @type {string} */ place) => place === queue || (place.startsWith(queue + '/') && namesJob(place, job));
  const has = rights.roles.includes(role) || (role === 'inspect' && rights.roles.includes('operate'));
  return has && (!limited || rights.queues.some(covers));
}

/**
 * namesJob reports whether an entry of the token has a job, by its name or by a prefix.
 * @param {string} place
 * @param {string} [job]
 */
function namesJob(place, job) {
  if (!job || !place.includes('/')) return false;
  const pattern = place.slice(place.indexOf('/') + 1);
  return pattern.endsWith('*') ? job.startsWith(pattern.slice(0, -1)) : job === pattern;
}

/**
 * mayChangeLetters reports whether the token may replay and drop the dead letters that it sees in a queue.
 * @param {string} queue
 */
const mayChangeLetters = (queue) => may('operate', queue) || (may('operate') && rights.queues.some((place) => place.startsWith(queue + '/')));

/**
 * mayDeploy reports whether the token may change a job's handler. A handler serves all queues, so a limited token must name the job.
 * @param {string} job
 */
const mayDeploy = (job) => may('deploy') && (!rights.queues.length || rights.queues.some((place) => namesJob(place, job)));

// learnRights runs whenever the stream of overviews opens. The host ends that stream if the rights change.
async function learnRights() {
  const before = rights;
  rights = await api('/v1/token', 'GET', undefined);
  document.querySelector('nav [href="#/send"]')?.toggleAttribute('hidden', !may('send'));
  document.querySelector('nav [href="#/logs"]')?.toggleAttribute('hidden', !may('inspect'));
  if (before.name && JSON.stringify(before) !== JSON.stringify(rights)) route();
}
