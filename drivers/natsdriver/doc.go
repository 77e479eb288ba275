// Package natsdriver is the driver for NATS JetStream, server 2.10.4 or later.
//
// # Mapping
//
// A queue NAME is the stream guesthand_NAME with the subjects guesthand.NAME.JOB. All hosts read it through one
// durable pull consumer, guesthand. Payload and headers are the producer's own.
//
//   - The job is Guesthand-Job, else ce-type, else the rest of the subject after the queue's prefix. A job that is
//     not a valid subject is percent-encoded there.
//   - The id is Guesthand-Id, else ce-id, else stream:sequence.
//   - The order is the time of storing, and the stream's sequence. A copy in a subqueue keeps both.
//   - Header names are case-sensitive on NATS. A name may have several values.
//   - A message whose header block cannot be decoded is handed out as Broken.
//
// [QueueOptions.Names] overrides stream, subject, consumer and dead_stream. The driver does not change streams and
// consumers that it did not create.
//
// # Delivery
//
// The driver keeps pull requests open over one subscription; each expires after a second. It never withdraws a
// request, because the server counts messages sent to a withdrawn request as delivered. The lease is the
// consumer's AckWait and is renewed by confirmed +WPI. Successes are acknowledged in groups: +ACK for each message,
// and an answer requested only for the last. The server handles them in order, so that answer proves the whole
// group, unless the connection broke in between.
//
// # Retry and dead letters
//
// The server counts deliveries. How they ended is kept in the key-value bucket guesthand-tally_NAME, under
// <consumer>.<sequence>.<time stored>. The driver writes the tally, checking its revision, before it puts the message
// back with NakWithDelay. Deliveries that the server counted and the tally does not know are stalls.
//
// Most first deliveries have no tally and cost no request. Only messages up to the birth mark may have one: the mark
// is the stream's last sequence at the moment when the consumer was made, or when a restart of the server was noticed.
//
// If a message comes again without a record of its last delivery, the driver notes in the tally that this delivery
// reaches a worker. So several deliveries that got lost on their way count as one stall at most, and as none if this
// driver noticed trouble at the broker at that time. Messages whose tallies cannot be read wait in the driver, which
// renews their leases and requests no others.
//
// A restored stream repeats its sequences: see rewind.go. With an embedded server, the driver waits for the disk: see sync.go.
//
// # Clusters
//
// A stream or consumer whose leader has died does not answer until there is a new one. So each request has a short
// timeout and is repeated, see withRetries. A queue with several replicas has an anchor, a message that no host runs: see
// findAnchor.
//
// Dead letters go to the stream guesthand-dead_NAME. Each has its own subject, so the server refuses to store one
// twice. Then the message is acknowledged. A replay reaches only its own queue: see again.go.
//
// # Subqueues
//
// A fair queue has a second stream, with a subject and a consumer for each subqueue: see fair.go. Replays may use it too.
//
// # Priorities
//
// The levels high and low have their own subjects and consumers in the stream: see levels.go.
//
// # Values and replies
//
// A bucket is the stream KV_guesthand-kv_NAME, with one message for each key. Deleted keys leave no message, so the
// stream's limits serve as the quota. NATS' own tools read the stream as a bucket. Expired values are removed by
// servers from 2.11 on; on older servers the driver removes them when it needs the room. A reply is a core NATS
// message to the subject in Guesthand-Reply-To. That subject must be an inbox, or begin like one of Options.Replies.
//
// # Structure
//
// The type queue only connects parts, each with one job; compose in queue.go shows which part uses which.
//
//   - Setup: streamSetup and consumerSetup find or create what the queue needs, and auditor reports risky settings.
//   - Receiving: pump pulls messages, decoder makes deliveries of them, history reads their tallies, earlyMessages
//     puts back messages that are not due, and receiver hands out the others.
//   - After that: inFlight tracks the deliveries, lease knows how long they last, settler renews and settles them, and
//     maintenance gives back what no caller takes.
//   - Other calls: sender, counter, searcher, deadLetters and replier.
//   - Several consumers: priorities, subqueues and againReader.
//
// # Limits
//
// The server accepts an acknowledgement or a NAK from a worker that lost its lease, so the caller must watch its own
// clock (Caps.Fenced is false). A late Requeue is refused only if the next worker has already written its tally.
// Messages that a worker had received but not started when it died count as stalled, and are marked Held. Storing a
// dead letter and acknowledging the message are two steps: a crash in between repeats the second. Counts.Delayed
// reads at most a thousand tallies. Headers named Nats-* are commands to the server: Send refuses them, and those
// of foreign messages are not copied to dead letters.
package natsdriver
