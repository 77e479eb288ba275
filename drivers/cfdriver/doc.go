// Package cfdriver is the driver for Cloudflare Queues. It pulls messages over HTTP, with cloudflare-go. Its tests run
// against a server that was written from Cloudflare's API reference, never against the real service.
//
// # Mapping
//
// The queue NAME is the Cloudflare queue guesthand-NAME with an HTTP pull consumer, and its dead letters are in
// dead-guesthand-NAME. The names queue and dead_queue replace them with another name or an id.
//
// A Cloudflare message has a body but no headers. So Send publishes an envelope: a JSON object whose member
// "guesthand" is the version, with id, job, headers, and the payload as text, base64 or json. Other producers may
// send such envelopes, too. Any other body is the payload itself, without headers.
//
// A queue is ours if its name at Cloudflare begins with guesthand-. Only messages in such queues are copied, since
// other programs may read the others, even if we created the queue.
//
// # Delivery
//
// The driver polls an empty queue every 250 ms at first, and every 10 s in the end. The lease is
// visibility_timeout_ms. It cannot be renewed, so it must be longer than the longest run. Cloudflare accepts an
// acknowledgement even after the lease has ended, so the driver then only acknowledges successes. If a message comes
// again after its settlement here, the driver acknowledges it again and does not hand it out.
//
// # Retry and dead letters
//
// In queues of ours a message is retried, delayed or given back by copying it; see the package copying. Cloudflare
// counts the attempts of each copy from the start, so attempts - 1 is the number of stalls.
//
// In other queues the message stays and Cloudflare retries it after a delay. Each time uses up one of the consumer's
// max_retries, whatever the reason. The [store] keeps the message's counts. Without a store this process keeps them,
// and deliveries to other processes count as stalls.
//
// A dead letter is pushed to the dead queue first, then the message is acknowledged. A rejected message stays until its
// visibility timeout ends, and the consumer's max_retries and dead_letter_queue decide what becomes of it.
//
// # Limits
//
// Pushing and acknowledging are two requests. A crash between them, or a lost answer, leaves a duplicate. If the
// answer to a pull is lost, its messages stay invisible for a lease and count as stalled, although no worker had
// them.
//
// Dead letters can only be read by pulling them. So a list has at most 10,000, and other workers do not see them
// for a moment. A message has at most 128 KB, a delay and a lease at most 12 h, and Cloudflare keeps messages for 14
// days at most. It reports how many messages are not acknowledged, but not how many of them are delayed or in flight.
package cfdriver
