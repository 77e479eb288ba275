// Package redisdriver is the driver for Redis 7.0 and newer, and for compatible servers.
//
// # Mapping
//
// All keys of a queue NAME begin with guesthand:{NAME}. The braces are a hash tag, which keeps
// them together. The name "prefix" in QueueOptions.Names replaces this beginning.
//
//   - :ready is a list of message ids.
//   - :delayed and :lease are sorted sets of message ids, by when the message is due and by when
//     its lease ends.
//   - Ready messages of the levels high and low, and deferred ones, are in :delayed too: see lua/levels.lua.
//   - :m:ID is a hash with one message. Its fields are payload, headers (a JSON object, from name
//     to list of values), job, id, at (when it was enqueued, Unix ms), n (its deliveries), lease
//     (who holds it), ms (how long that lease is), stalls, carry (JSON), state and deferred (the n
//     at which its handler has asked for a delay).
//   - :sub:NAME is a sorted set with the message ids of one subqueue, and the set :sub has their names.
//   - :d:N is a hash with one dead letter, and the sorted set :dead has their order.
//
// Any client can enqueue with HSET and RPUSH in one MULTI. The job is the field job, or else the
// header Guesthand-Job or ce-type. The id is the field id, or else the header Guesthand-Id or
// ce-id, or else ID.
//
// # Delivery
//
// Lua scripts do all the work in batches, by the server's clock. The script that hands out
// messages first puts back messages that are due, and messages whose lease has ended, which
// counts as a stall. Waiting workers are woken by a published message. Without one they ask every
// second, mostly with plain commands that only show whether the script has anything to do.
//
// A request for messages has a number. If its answer is lost, the driver repeats it with the same
// number and gets the same messages. A lease is named after the opened queue and that number, and
// the scripts refuse renewals and settlements under any other name.
//
// # Retry and dead letters
//
// Requeue stores the carry and moves the id in one script. It takes any delay at once. A dead
// letter is the message's own hash under a new name, so the message leaves the queue in the same
// step. If the answer to a settlement was lost, the repeated one finds a mark of the first and
// changes nothing.
//
// # Limits
//
// Messages are as durable as the server. Without appendonly, a crash loses everything since the
// last snapshot; with appendfsync everysec, up to a second. A failover loses what was not
// replicated yet; with Options.Copies the driver confirms a change only when replicas have it. In
// all these cases finished messages can come back.
//
// An eviction policy other than noeviction loses messages. If only their entries in the list and
// the sets were evicted, a slow scan finds the messages and puts them back.
//
// If a worker dies, messages that were only waiting there count as stalled too, and are marked
// Held. Rejected messages are deleted. A queue is on one shard; clusters are refused.
package redisdriver
