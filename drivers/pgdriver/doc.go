// Package pgdriver is the driver for PostgreSQL 15 and later.
//
// # Mapping
//
// All queues share the tables of one schema, which [Migrate] creates. A message is a row of the table messages.
// Any client can send one with an INSERT in its own transaction, and sets these columns: queue, job, payload (or
// body, the payload as text), headers (a JSON object), id, key and run_at. The job is the column job, else
// Guesthand-Job, else ce-type. The id is the column id, else Guesthand-Id, else ce-id, else the row's number. Dead
// letters are rows of dead_letters.
//
// # Delivery
//
// One statement claims messages: it locks due rows with SKIP LOCKED, writes the worker's number into them and
// counts the claim. Each worker has a row in the table workers with one lease for all messages that it holds, so
// renewing changes a single row. When that lease ends, any other driver deletes the row and puts the worker's
// messages back as stalled. Settlements go in batches. They name worker and claim, so the server refuses them once
// the message has gone to another worker. All times come from the server's clock. NOTIFY wakes waiting workers;
// without it they look once a second.
//
// # Retry and dead letters
//
// A retry or delay is one UPDATE that stores the counts and run_at, for any time ahead. The statement that removes
// a message also writes its dead letter. If the answer to a settlement got lost, the caller settles again, and the
// driver then asks the server what happened the first time.
//
// # Limits
//
// Messages that a worker had received but not started when it died count as stalled, and are marked Held. A claim
// does not wait for the disk: if the server crashes within a second of it, and the worker dies too, the stall is
// not counted. If the host renews other deliveries but not this one, the driver puts this one back itself. A pooler
// in transaction mode does not support NOTIFY. A transaction that stays open, anywhere in the database, stops
// vacuum from removing finished rows, and claims get slower.
package pgdriver
