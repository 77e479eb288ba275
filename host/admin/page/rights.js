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
  return rights.roles.includes(role) && (!limited || rights.queues.includes(queue) || rights.queues.includes(`${queue}/${job}`));
}

/**
 * mayDeploy reports whether the token may change a job's handler. A handler serves all queues, so a limited token must name the job.
 * @param {string} job
 */
const mayDeploy = (job) => may('deploy') && (!rights.queues.length || rights.queues.some((place) => place.endsWith('/' + job)));

// learnRights runs whenever the stream of overviews opens. The host ends that stream if the rights change.
async function learnRights() {
  const before = rights;
  rights = await api('/v1/token', 'GET', undefined);
  document.querySelector('nav [href="#/send"]')?.toggleAttribute('hidden', !may('send'));
  if (before.name && JSON.stringify(before) !== JSON.stringify(rights)) route();
}
