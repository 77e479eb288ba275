package pgdriver

import (
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// A queue's tables change so fast that their statistics are always wrong. So each statement leaves the planner only one way to
// read a table. session.go forbids all plans but nested loops over indexes, and these forms rule out the other indexes:
//
//   - (condition) IS TRUE hides a condition, which could lead to another index.
//   - In a join, column = ANY (ARRAY[value]) is an equality that can only be looked up for each value. With a plain =, the
//     planner may read a whole index instead, and compare each row with all values.
//   - ORDER BY ignores a column that is compared with a plain =, but not one with ANY. So the order can demand the index that
//     begins with that column.
//
// TestPlansIgnoreStatistics compares the plans.

// statements has the SQL texts for one schema.
type statements struct {
	hasQueue, makeQueue                       string
	touch, claim, missed, next, renew         string
	subqueues, claimFrom                      string
	ack, requeue, bury, fate                  string
	release, leave, reclaim, sweep            string
	firstOfKey, notify                        string
	listDead, getDead, getDeadID, replay      string
	drop, boundMax, boundKeep                 string
	reply, trimReplies                        string
	nextReply, takeReply, dropReplies         string
	named, found, cancel, promote             string
	listAside, hasEntry                       string
	expireKeys, expireReplies, expiredBuckets string
	kvGet, kvTimeLeft, kvPut, kvReplace       string
	kvClear, kvVacuum, kvList, kvExists       string
	kvSize, kvForget                          string
	kvDelete, kvPurge, kvWrite                string
	kvGetMany, kvDeleteMany                   string

	claimLevel        [drivers.Levels]string
	claimAny, nextAny string // for a schema without priorities

	deferred, requeueDeferred string // like claim and requeue
	deferredLevel             [drivers.Levels]string

	current, beforeSubqueues versioned
}

// versioned has the statements that commands need, and that differ between versions of the schema.
type versioned struct{ send, sendKeyed, counts, listReady, listDelayed string }

// at returns the statements for a version of the schema.
func (s *statements) at(version int) *versioned {
	if version < subqueuesSince {
		return &s.beforeSubqueues
	}
	return &s.current
}

// returned is the columns of a delivery, in the order in which queue.delivery reads them. Producers can insert larger
// payloads than Send takes. These stay at the server, because their transfer could take too long each time.
const returned = beforePayload + `CASE WHEN octet_length(m.payload) + coalesce(octet_length(m.body), 0) > {max} THEN ''
		WHEN m.body IS NULL THEN m.payload ELSE convert_to(m.body, 'UTF8') END` + afterPayload

const (
	beforePayload = `m.entry, m.claims, octet_length(m.payload) + coalesce(octet_length(m.body), 0), `
	afterPayload  = `, m.headers::text, m.job, m.id, m.enqueued_at, m.run_at, m.failures, m.delays, m.stalls, m.interruptions, m.unrouted,
	m.prior, m.stalled, m.handler_state, m.errors::text`
)

// letter is the columns of a dead letter, in the order in which scanDead reads them.
const letter = `d.entry, d.id, d.job, CASE WHEN octet_length(d.payload) > {max} THEN '' ELSE d.payload END,
	d.headers::text, d.enqueued_at, d.died_at, d.failures, d.delays,
	d.stalls, d.interruptions, d.unrouted, d.prior, d.errors::text, d.reason, d.outcome, d.cause, d.digest, d.worker`

// theLetter finds the dead letter $2 of the queue $1. The order rules out dead_letters_queue, which has entry as its last column.
const theLetter = `ctid = (SELECT ctid FROM guesthand.dead_letters WHERE entry = ANY (ARRAY[$2::bigint]) ORDER BY entry LIMIT 1)
	AND (queue = $1 AND state = 'dead') IS TRUE`

// lettersOfState are the dead letters of the queue $1 with the state $2.
const lettersOfState = `guesthand.dead_letters WHERE queue = ANY (ARRAY[$1::text]) AND state = $2`

// trimLetters returns the statement that deletes the letters that meet a condition, among the $4 oldest of lettersOfState.
func trimLetters(condition string) string {
	return `DELETE FROM guesthand.dead_letters WHERE ctid = ANY (ARRAY(SELECT place FROM (
	SELECT ctid AS place, entry, buried_at FROM ` + lettersOfState + ` ORDER BY queue, entry LIMIT $4
) AS oldest WHERE ` + condition + `))`
}

// isHeld joins the messages m with the deliveries s that the worker $1 still holds. isSettled also compares the time of the send:
// after a restore, a new message can have the number of a delivery from before, and the same worker.
const (
	isHeld    = `m.entry = ANY (ARRAY[s.entry]) AND (m.claims = s.claims AND m.worker = $1) IS TRUE`
	isSettled = isHeld + ` AND m.enqueued_at = s.enqueued`
)

// claimWhere returns the statement that takes the due messages m that meet a condition.
// $3 is the lease, $4 the number of messages, $5 the run_at to start at, $6 the number of bytes.
//
// A claim does not wait for the disk. If the server crashes and forgets it, the message waits again, and the
// worker's number still tells the old delivery from a new one. Without MATERIALIZED the planner may run the
// subquery twice and claim too much.
func claimWhere(condition string) string {
	return `WITH due AS MATERIALIZED (
	SELECT m.entry, m.run_at, octet_length(m.payload) + coalesce(octet_length(m.body), 0) AS size FROM guesthand.messages m
	WHERE m.queue = $2 AND m.worker IS NULL AND ` + condition + ` AND m.run_at <= now() AND m.run_at >= $5
	AND (SELECT set_config('synchronous_commit', 'off', true)) = 'off'
	AND EXISTS (
		SELECT FROM guesthand.workers w WHERE w.worker = $1 AND w.expires_at >= now() + $3::bigint * interval '1 microsecond'
	)
	ORDER BY m.run_at, m.entry LIMIT $4 FOR UPDATE OF m SKIP LOCKED
), fit AS MATERIALIZED (
	SELECT entry FROM (
		SELECT entry, sum(size) OVER (ORDER BY run_at, entry) - size AS earlier FROM due
	) AS sized WHERE earlier < $6::bigint
)
UPDATE guesthand.messages m SET worker = $1, claims = m.claims + 1
WHERE m.entry = ANY (ARRAY(SELECT entry FROM fit)) RETURNING {returned}`
}

// next returns the ms until a message is due; a second column must follow. It could use min(run_at), but with outdated
// statistics the planner then reads all rows.
const next = `SELECT (SELECT ceil(extract(epoch FROM run_at - now()) * 1000)::bigint FROM guesthand.messages
WHERE queue = $1 AND worker IS NULL AND subqueue IS NULL AND run_at > now() ORDER BY run_at LIMIT 1), `

const requeue = `UPDATE guesthand.messages m SET worker = NULL, settled = m.claims, stalled = false,
	subqueue = nullif(s.subqueue, ''),
	run_at = now() + s.delay * interval '1 microsecond', failures = s.failures, delays = s.delays, stalls = s.stalls,
	interruptions = s.interruptions, unrouted = s.unrouted, prior = s.prior, handler_state = s.state, errors = s.errors::json
FROM unnest($2::bigint[], $3::integer[], $4::bigint[], $5::integer[], $6::integer[], $7::integer[], $8::integer[],
	$9::integer[], $10::integer[], $11::bytea[], $12::text[], $13::text[], $14::timestamptz[])
	AS s(entry, claims, delay, failures, delays, stalls, interruptions, unrouted, prior, state, errors, subqueue, enqueued)
WHERE {settled} RETURNING m.entry, m.claims`

// send stores messages in the order of the arrays. Messages with a known key are dropped by a trigger.
const send = `INSERT INTO guesthand.messages (queue, job, payload, headers, id, key, run_at, subqueue)
SELECT $1, s.job, s.payload, s.headers::jsonb, s.id, s.key, now() + s.delay * interval '1 microsecond', nullif(s.subqueue, '')
FROM unnest($2::text[], $3::bytea[], $4::text[], $5::text[], $6::text[], $7::bigint[], $8::text[])
	WITH ORDINALITY AS s(job, payload, headers, id, key, delay, subqueue, place)`

const (
	sendOrder  = ` ORDER BY s.place`
	sendStored = ` RETURNING job, key`
)

// notFormerKey leaves out messages whose key was stored under version 1 of the schema, which knew neither job nor id.
// The trigger does the same, but not in a schema that an earlier guesthand has updated.
const notFormerKey = ` WHERE (SELECT k.id = '' AND k.expires_at >= now() FROM guesthand.keys k
	WHERE k.queue = $1 AND k.job = '' AND k.key = s.key) IS NOT TRUE`

const counts = `SELECT (SELECT count(*) FROM guesthand.messages WHERE queue = $1 AND worker IS NULL AND subqueue IS NULL)
		+ aside.messages,
	running.messages,
	(SELECT count(*) FROM guesthand.messages WHERE queue = $1 AND worker IS NULL AND subqueue IS NULL AND run_at > now()),
	(SELECT count(*) FROM (
		SELECT FROM guesthand.dead_letters WHERE queue = ANY (ARRAY[$1::text]) AND state = 'dead' ORDER BY queue, entry
	) AS dead),
	least(aside.oldest, (
		SELECT min(enqueued_at) FROM (
			SELECT enqueued_at FROM guesthand.messages WHERE queue = $1 AND worker IS NULL AND subqueue IS NULL
			ORDER BY run_at, entry LIMIT 100
		) AS waiting
	), running.oldest)
FROM (
	SELECT count(*) AS messages, min(enqueued_at) AS oldest FROM guesthand.messages WHERE queue = $1 AND subqueue IS NOT NULL
) AS aside, (
	SELECT count(*) AS messages, min(enqueued_at) AS oldest FROM guesthand.messages
	WHERE worker = ANY (ARRAY(SELECT worker FROM guesthand.workers WHERE queue = $1))
) AS running`

// noSubqueues rewrites statements for a schema without the column subqueue.
var noSubqueues = strings.NewReplacer("m.subqueue IS NULL", "true", "subqueue IS NULL", "true", "subqueue IS NOT NULL", "false",
	"run_at, subqueue)", "run_at)", ", nullif(s.subqueue, '')", "")

func newStatements(schema string) statements {
	s := func(sql string) string {
		sql = strings.NewReplacer("{returned}", returned, "{letter}", letter, "{listed}", listed,
			"{held}", isHeld, "{settled}", isSettled).Replace(sql)
		sql = strings.ReplaceAll(sql, "{cut}", strconv.Itoa(drivers.MaxListedPayload))
		return inSchema(strings.ReplaceAll(sql, "{max}", strconv.Itoa(MaxPayload)), schema)
	}
	return statements{
		hasQueue:  s(`SELECT EXISTS (SELECT FROM guesthand.queues WHERE queue = $1)`),
		makeQueue: s(`INSERT INTO guesthand.queues (queue) VALUES ($1) ON CONFLICT (queue) DO NOTHING`),

		// Creates or extends a worker's lease, to $4 microseconds from now.
		touch: s(`INSERT INTO guesthand.workers AS w (worker, name, queue, expires_at)
VALUES ($1, $2, $3, now() + $4::bigint * interval '1 microsecond')
ON CONFLICT (worker) DO UPDATE SET expires_at = excluded.expires_at WHERE w.expires_at < excluded.expires_at`),
		claim:    s(claimWhere(anyLevel + " AND NOT " + hasLevels("$2"))),
		claimAny: s(claimWhere(anyLevel)),
		claimLevel: [...]string{
			drivers.High:   s(claimWhere(notNormal + " AND " + isHigh)),
			drivers.Normal: s(claimWhere(isNormal)),
			drivers.Low:    s(claimWhere(notNormal + " AND NOT " + isHigh)),
		},
		deferred: s(claimWhere(isDeferred(drivers.Normal) + " AND NOT " + hasLevels("$2"))),
		deferredLevel: [...]string{
			drivers.High:   s(claimWhere(isDeferred(drivers.High))),
			drivers.Normal: s(claimWhere(isDeferred(drivers.Normal))),
			drivers.Low:    s(claimWhere(isDeferred(drivers.Low))),
		},
		// Like claim, but it takes $5[i] messages of the subqueue $4[i]. The first of each comes whatever its size.
		claimFrom: s(`WITH due AS MATERIALIZED (
	SELECT s.subqueue, f.entry, f.earlier FROM unnest($4::text[], $5::integer[]) AS s(subqueue, most), LATERAL (
		SELECT entry, sum(size) OVER (ORDER BY enqueued_at, entry) - size AS earlier FROM (
			SELECT m.entry, m.enqueued_at, octet_length(m.payload) + coalesce(octet_length(m.body), 0) AS size
			FROM guesthand.messages m WHERE m.queue = $2 AND m.subqueue = s.subqueue
			ORDER BY m.enqueued_at, m.entry LIMIT s.most FOR UPDATE OF m SKIP LOCKED
		) AS locked
	) AS f
	WHERE (SELECT set_config('synchronous_commit', 'off', true)) = 'off'
	AND EXISTS (
		SELECT FROM guesthand.workers w WHERE w.worker = $1 AND w.expires_at >= now() + $3::bigint * interval '1 microsecond'
	)
)
UPDATE guesthand.messages m SET worker = $1, claims = m.claims + 1, subqueue = NULL
FROM due WHERE m.entry = ANY (ARRAY[due.entry]) AND due.earlier < $6::bigint RETURNING {returned}, due.subqueue`),
		// Jumps from one subqueue to the next in the index. DISTINCT would read all of their messages.
		subqueues: s(`WITH RECURSIVE found(subqueue) AS (
	SELECT ''::text UNION ALL SELECT (
		SELECT m.subqueue FROM guesthand.messages m WHERE m.queue = $1 AND m.subqueue > f.subqueue ORDER BY m.subqueue LIMIT 1
	) FROM found f WHERE f.subqueue IS NOT NULL
)
SELECT subqueue FROM found WHERE subqueue > ''`),
		// Messages that we hold without knowing, because the answer to a claim was lost, or after a restore. $2 is the known ones.
		missed: s(`SELECT {returned} FROM guesthand.messages m
WHERE m.worker = $1 AND m.entry NOT IN (SELECT unnest($2::bigint[])) LIMIT $3`),
		next:    s(next + hasLevels("$1")),
		nextAny: s(next + "false"),
		renew: s(`WITH alive AS (
	UPDATE guesthand.workers SET expires_at = greatest(expires_at, now() + $2::bigint * interval '1 microsecond')
	WHERE worker = $1 RETURNING worker
)
SELECT m.entry, m.claims FROM alive, unnest($3::bigint[], $4::integer[]) AS s(entry, claims)
JOIN guesthand.messages m ON {held}`),

		ack: s(`DELETE FROM guesthand.messages m USING unnest($2::bigint[], $3::integer[], $4::timestamptz[]) AS s(entry, claims, enqueued)
WHERE {settled} RETURNING m.entry, m.claims`),
		requeue:         s(requeue),
		requeueDeferred: s(strings.Replace(requeue, "SET ", "SET deferred = m.claims, ", 1)),
		bury: s(`WITH gone AS (
	DELETE FROM guesthand.messages m USING unnest($2::bigint[], $3::integer[], $4::text[], $5::integer[], $6::integer[],
		$7::integer[], $8::integer[], $9::integer[], $10::integer[], $11::text[], $12::text[], $13::text[], $14::text[],
		$15::text[], $16::text[], $17::timestamptz[], $18::text[], $19::text[], $20::timestamptz[])
	AS s(entry, claims, fate, failures, delays, stalls, interruptions, unrouted, prior, errors, reason, outcome, cause,
		digest, worker, died_at, id, job, enqueued)
	WHERE {settled} RETURNING s.*, m.queue, m.payload, m.body, m.headers
)
INSERT INTO guesthand.dead_letters (state, queue, job, payload,
	headers, id, message, claims, enqueued_at, died_at, failures, delays, stalls,
	interruptions, unrouted, prior, errors, reason, outcome, cause, digest, worker)
SELECT fate, queue, job, CASE WHEN body IS NULL THEN payload ELSE convert_to(body, 'UTF8') END,
	headers, id, entry, claims, enqueued, died_at, failures, delays, stalls,
	interruptions, unrouted, prior, errors::json, reason, outcome, cause, digest, worker
FROM gone RETURNING message, claims`),
		// How a delivery was settled: whether its message still exists, whether a settlement put it back, and the state
		// of its row in dead_letters.
		fate: s(`SELECT EXISTS (SELECT FROM guesthand.messages m WHERE m.entry = $1),
	EXISTS (SELECT FROM guesthand.messages m WHERE m.entry = $1 AND m.settled = $2),
	coalesce((SELECT d.state FROM guesthand.dead_letters d WHERE d.message = $1 AND d.claims = $2), '')`),

		release: s(`UPDATE guesthand.messages m SET worker = NULL, stalls = m.stalls + 1, stalled = true
FROM unnest($2::bigint[], $3::integer[]) AS s(entry, claims) WHERE {held}`),
		leave: s(`WITH gone AS (DELETE FROM guesthand.workers WHERE worker = $1)
UPDATE guesthand.messages SET worker = NULL, stalled = false WHERE worker = $1`),
		reclaim: s(`WITH gone AS (
	DELETE FROM guesthand.workers WHERE expires_at < now() RETURNING worker
), back AS (
	UPDATE guesthand.messages m SET worker = NULL, stalls = m.stalls + 1, stalled = true
	WHERE m.worker = ANY (ARRAY(SELECT worker FROM gone)) RETURNING m.queue
)
SELECT queue, count(*) FROM back GROUP BY queue`),
		sweep: s(`WITH back AS (
	UPDATE guesthand.messages m SET worker = NULL, stalls = m.stalls + 1, stalled = true
	WHERE m.worker IS NOT NULL AND (SELECT true FROM guesthand.workers w WHERE w.worker = m.worker) IS NULL
	RETURNING m.queue
)
SELECT queue, count(*) FROM back GROUP BY queue`),

		current: versioned{
			send:        s(send + sendOrder),
			sendKeyed:   s(send + notFormerKey + sendOrder + sendStored),
			counts:      s(counts),
			listReady:   s(listReady),
			listDelayed: s(listDelayed),
		},
		beforeSubqueues: versioned{
			send:        s(noSubqueues.Replace(send) + sendOrder),
			sendKeyed:   s(noSubqueues.Replace(send) + sendOrder + sendStored),
			counts:      s(noSubqueues.Replace(counts)),
			listReady:   s(noSubqueues.Replace(listReady)),
			listDelayed: s(noSubqueues.Replace(listDelayed)),
		},
		firstOfKey: s(`SELECT k.job, k.key, k.id FROM unnest($2::text[], $3::text[]) AS s(job, key), LATERAL (
	SELECT job, key, id FROM guesthand.keys WHERE queue = $1 AND job = s.job AND key = s.key OFFSET 0
) AS k`),
		notify: `SELECT pg_notify($1, q) FROM unnest($2::text[]) AS q`,

		// It ends with the letter that reaches $4 bytes. The server knows the size of a payload without reading it.
		listDead: s(`SELECT {letter} FROM (
	SELECT *, sum(size) OVER (ORDER BY entry) - size AS earlier FROM (
		SELECT *, octet_length(payload)::bigint + octet_length(headers::text) AS size FROM guesthand.dead_letters
		WHERE queue = ANY (ARRAY[$1::text]) AND state = 'dead' AND entry > $2 ORDER BY queue, entry LIMIT $3
	) AS sized
) AS d WHERE d.earlier < $4::bigint ORDER BY d.entry`),
		getDead: s(`SELECT {letter} FROM guesthand.dead_letters d WHERE ` + theLetter),
		getDeadID: s(`SELECT {letter} FROM (
	SELECT * FROM guesthand.dead_letters WHERE queue = ANY (ARRAY[$1::text]) AND id BETWEEN $2 AND $2 ORDER BY queue, id OFFSET 0
) AS d WHERE d.state = 'dead' ORDER BY d.entry LIMIT $3`),
		replay: s(`WITH gone AS (
	DELETE FROM guesthand.dead_letters WHERE ` + theLetter + ` RETURNING *
)
INSERT INTO guesthand.messages (queue, job, payload, headers, id, claims, settled, prior)
SELECT g.queue, g.job, g.payload, $3::jsonb || CASE WHEN g.id = g.message::text THEN $5::jsonb ELSE '{}' END, g.id, 1, 1, $4 FROM gone g`),
		drop:      s(`DELETE FROM guesthand.dead_letters WHERE ` + theLetter),
		boundMax:  s(trimLetters(`entry <= (SELECT entry FROM ` + lettersOfState + ` ORDER BY queue DESC, entry DESC OFFSET $3 LIMIT 1)`)),
		boundKeep: s(trimLetters(`buried_at < now() - $3::bigint * interval '1 microsecond'`)),

		reply: s(`WITH kept AS (
	INSERT INTO guesthand.replies (address, id, outcome, payload, expires_at)
	VALUES ($1, $2, $3, $4, now() + $5::bigint * interval '1 microsecond')
)
SELECT pg_notify($6, $1)`),
		trimReplies: s(`DELETE FROM guesthand.replies WHERE ctid = ANY (ARRAY(
	SELECT ctid FROM guesthand.replies WHERE address = ANY (ARRAY[$1::text]) ORDER BY address DESC, entry DESC OFFSET $2))`),

		nextReply: s(`SELECT entry, id, outcome, payload FROM guesthand.replies
WHERE address = ANY (ARRAY[$1::text]) ORDER BY address, entry LIMIT 1`),
		takeReply: s(`DELETE FROM guesthand.replies
WHERE ctid = (SELECT ctid FROM guesthand.replies WHERE entry = ANY (ARRAY[$1::bigint]) ORDER BY entry LIMIT 1)`),
		dropReplies: s(`DELETE FROM guesthand.replies WHERE address = $1`),

		// Reads the next $4 waiting messages after entry $3. It returns the last one, to continue from there, and all
		// that may have the id $2: in the column id (where a long one is shortened), in the headers, or as their number.
		named: s(`WITH step AS MATERIALIZED (
	SELECT m.entry, coalesce(m.id, '') AS id, m.headers FROM guesthand.messages m
	WHERE m.queue = $1 AND m.worker IS NULL AND m.entry > $3 ORDER BY m.entry LIMIT $4
)
SELECT entry, id, headers::text FROM step
WHERE id = $2 OR octet_length(id) > 255 OR id = '' AND (headers <> '{}' OR entry::text = $2)
	OR entry = (SELECT max(entry) FROM step)
ORDER BY entry`),
		found: s(`SELECT {returned} FROM guesthand.messages m WHERE m.entry = ANY ($1::bigint[]) AND m.worker IS NULL`),
		promote: s(`UPDATE guesthand.messages m SET run_at = least(m.run_at, now()),
	headers = CASE WHEN jsonb_typeof(m.headers) = 'object' THEN (
		SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM jsonb_each(m.headers) WHERE lower(key) <> 'guesthand-not-before'
	) ELSE m.headers END
WHERE m.entry = ANY ($1::bigint[]) AND m.worker IS NULL RETURNING {returned}`),
		cancel: s(`DELETE FROM guesthand.messages m
WHERE m.entry = ANY ($1::bigint[]) AND m.worker IS NULL RETURNING {returned}`),

		listAside: s(listAside),
		hasEntry:  s(`SELECT coalesce((SELECT queue = $1 FROM guesthand.messages WHERE entry = $2), false)`),

		// These name rows by their place, so that no plan reads more than one step, however wrong the statistics are.
		expireKeys: s(`DELETE FROM guesthand.keys WHERE ctid = ANY (ARRAY(
	SELECT ctid FROM guesthand.keys WHERE expires_at < now() ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED))`),
		expireReplies: s(`DELETE FROM guesthand.replies WHERE ctid = ANY (ARRAY(
	SELECT ctid FROM guesthand.replies WHERE expires_at < now() ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED))`),
		expiredBuckets: s(`SELECT bucket, count(*) FROM (
	SELECT bucket FROM guesthand.bucket_values WHERE expires_at < now() ORDER BY expires_at LIMIT $1
) AS expired GROUP BY bucket`),

		kvGet: s(`SELECT value FROM guesthand.bucket_values
WHERE bucket = $1 AND key = $2 AND (expires_at IS NULL OR expires_at > now())`),
		kvTimeLeft: s(`SELECT coalesce(ceil(extract(epoch FROM expires_at - now()) * 1000), 0)::bigint FROM guesthand.bucket_values
WHERE bucket = $1 AND key = $2 AND (expires_at IS NULL OR expires_at > now())`),
		kvPut: s(`SELECT guesthand.bucket_put($1, $2, $3, $4, $5, $6, $7)`),
		// The bucket's row is locked first, as in every write.
		kvReplace: s(`WITH replaced AS (
	UPDATE guesthand.bucket_values v
	SET value = $4, expires_at = CASE WHEN $5::bigint > 0 THEN clock_timestamp() + $5 * interval '1 microsecond' END
	FROM (SELECT guesthand.bucket_lock($1) OFFSET 0) AS lock
	WHERE v.bucket = $1 AND v.key = $2 AND v.value = $3 AND (v.expires_at IS NULL OR v.expires_at > clock_timestamp())
	RETURNING 1
), size AS (
	UPDATE guesthand.buckets b SET bytes = b.bytes + $6 WHERE b.bucket = $1 AND $6 <> 0 AND EXISTS (SELECT FROM replaced)
)
SELECT count(*) FROM replaced`),
		// unnest yields the writes in their order, and each sees the ones before it.
		kvWrite: s(`SELECT array_agg(CASE WHEN value IS NULL THEN guesthand.bucket_delete($1, key)::integer
	ELSE guesthand.bucket_put($1, key, value, ttl, $5, $6, false) END)
FROM unnest($2::bytea[], $3::bytea[], $4::bigint[]) AS w (key, value, ttl)`),
		kvDelete: s(`SELECT guesthand.bucket_delete($1, $2)`),
		// The subqueries make the planner look up each key, whatever it believes about the bucket's size.
		kvGetMany: s(`SELECT ARRAY(SELECT (SELECT value FROM guesthand.bucket_values v
	WHERE v.bucket = $1 AND v.key = w.key AND (expires_at IS NULL OR expires_at > now())) FROM unnest($2::bytea[]) AS w (key))`),
		// It locks the bucket's row first.
		kvDeleteMany: s(`WITH gone AS (
	DELETE FROM guesthand.bucket_values v WHERE (SELECT true FROM guesthand.buckets WHERE bucket = $1 FOR UPDATE)
		AND v.ctid = ANY (ARRAY(SELECT (SELECT ctid FROM guesthand.bucket_values f WHERE f.bucket = $1 AND f.key = w.key)
			FROM unnest($2::bytea[]) AS w (key)))
	RETURNING octet_length(v.key) + octet_length(v.value) AS size
), freed AS (
	UPDATE guesthand.buckets b SET keys = b.keys - t.keys, bytes = b.bytes - t.bytes
	FROM (SELECT count(*) AS keys, sum(size) AS bytes FROM gone) t WHERE b.bucket = $1 AND t.keys > 0
)
SELECT`),
		// Deletes the values of the first $3 keys after $2, and returns the last of these keys. It locks the bucket's row first.
		kvClear: s(`WITH step AS (
	SELECT key FROM guesthand.bucket_values WHERE bucket = $1 AND key > $2 ORDER BY key LIMIT $3
), gone AS (
	DELETE FROM guesthand.bucket_values v WHERE (SELECT true FROM guesthand.buckets WHERE bucket = $1 FOR UPDATE)
		AND v.bucket = $1 AND v.key > $2 AND v.key <= (SELECT key FROM step ORDER BY key DESC LIMIT 1)
	RETURNING octet_length(v.key) + octet_length(v.value) AS size
), freed AS (
	UPDATE guesthand.buckets b SET keys = b.keys - t.keys, bytes = b.bytes - t.bytes
	FROM (SELECT count(*) AS keys, sum(size) AS bytes FROM gone) t WHERE b.bucket = $1 AND t.keys > 0
)
SELECT key FROM step ORDER BY key DESC LIMIT 1`),
		// Expired values count towards the limit, so that many of them cannot make the statement slow.
		kvList: s(`SELECT key, expires_at IS NULL OR expires_at > now() FROM guesthand.bucket_values
WHERE bucket = $1 AND key >= $2 AND key <= $3 ORDER BY key LIMIT $4`),
		kvExists: s(`SELECT FROM guesthand.buckets WHERE bucket = $1`),
		kvSize:   s(`SELECT keys, bytes FROM guesthand.buckets WHERE bucket = $1`),
		kvForget: s(`DELETE FROM guesthand.buckets WHERE bucket = $1 AND keys = 0`),
		kvVacuum: s(`VACUUM (SKIP_LOCKED) guesthand.bucket_values`),
		// Deletes the bucket's values among the $2 that expired first. It locks the bucket's row first, as every write
		// does, and then checks each value again. coalesce keeps the planner from using the index for that check.
		kvPurge: s(`WITH gone AS (
	DELETE FROM guesthand.bucket_values v WHERE (SELECT true FROM guesthand.bucket_lock($1)) AND v.ctid = ANY (ARRAY(
		SELECT place FROM (
			SELECT ctid AS place, bucket FROM guesthand.bucket_values WHERE expires_at < now() ORDER BY expires_at LIMIT $2
		) AS expired WHERE bucket = $1
	)) AND coalesce(v.expires_at < now(), false)
	RETURNING octet_length(v.key) + octet_length(v.value) AS size
), total AS (
	SELECT count(*) AS keys, sum(size) AS bytes FROM gone
)
UPDATE guesthand.buckets b SET keys = b.keys - t.keys, bytes = b.bytes - t.bytes
FROM total t WHERE b.bucket = $1 AND t.keys > 0`),
	}
}
