// Package hoststores declares what hosts keep outside their features, and does what the events mean for it.
package hoststores

import (
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const (
	// LimitsBucket is the bucket in which hosts keep limits together.
	LimitsBucket = "guesthand.limits"
	// PausesFile is the file in the data directory that has the pauses of one host.
	PausesFile = "pauses.json"
)

var (
	hasNoCustomer = feature.Erasing{Says: "nothing; it has no customer's data"}
	expires       = feature.Erasing{Says: "nothing; it has no payloads, and expires"}
	writtenBack   = feature.Restoring{Says: "running hosts write back the later changes", Repair: readLists}
)

// All has the stores in the order in which they are erased. A waiting message can still become a dead letter on a host that has not learnt
// of the erasure, so the dead letters come after the messages. The ledger finds the processes whose runs the later stores must erase.
var All = []feature.Store{{
	Name: "messages", Manual: "sending/messages.md", Elsewhere: "the queues' brokers", Files: []string{"broker"},
	Bound: "the broker's room; a plan's `waiting`", Full: "sends fail",
	Erasure: feature.Erasing{Says: "deleted, or dropped on delivery", Shared: eachQueue(eraseWaiting)},
	Restore: feature.Restoring{Says: "[as in the backup](../operating/backups.md#what-a-restore-does)"},
	Import:  feature.Importing{Says: "move with their counts and times"},
	NewKey:  feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "dead letters", Manual: "handlers/outcomes.md", Elsewhere: "the queues' brokers",
	Bound: "`dead.max`, except on SQS and Cloudflare; `dead.keep`; a plan's `dead`", Full: "drops the oldest",
	Remedy:  "replay or drop some, or raise dead.max under [queues.PLACE]",
	Erasure: feature.Erasing{Says: "deleted with their journals", Shared: eachQueue(eraseDead)},
	Restore: feature.AsInBackup, Import: feature.Importing{Says: "move"}, NewKey: feature.Unencrypted,
	Older: feature.Older{Says: "one that does not know a plan's `dead` leaves that bound to the others"},
}, {
	Name: "hosts", Manual: "operating/several-hosts.md", Bucket: membership.Bucket,
	Keys:  []string{"host.", "question.", "answer.", restores.Key, membership.ReadersKey, membership.DeadSharesKey},
	Bound: "16 MiB for each answer; a minute", Full: "the host counts as silent",
	Erasure: feature.Erasing{Says: "nothing; an answer is deleted when it is read"},
	Restore: feature.Restoring{Says: "hosts join again, and notice the restore"},
	Import:  feature.Importing{Says: "nothing; a single host has none"},
	NewKey:  feature.Unencrypted, Older: feature.Older{Says: "is silent on questions that it does not know"},
}, {
	Name: "pauses", Manual: "operating/pausing-and-cancelling.md", Bucket: membership.Bucket, Keys: []string{peers.Board.Key}, Files: []string{PausesFile},
	Bound: "1,000", Full: "`pause` fails", Remedy: "resume some queues or jobs", Answered: true,
	Erasure: feature.Erasing{Says: "those of the customer's handlers end with them"},
	Restore: writtenBack,
	Import:  feature.Importing{Says: "then hold for all hosts", Join: joinPauses},
	NewKey:  feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "cancellations", Manual: "operating/pausing-and-cancelling.md", Bucket: membership.Bucket, Keys: []string{peers.Board.Key},
	Bound: "1,000 messages", Full: "drops a cancellation that is over 30 days old, or else `cancel` fails",
	Remedy: "cancel works again when marked messages are delivered, or after 30 days", Answered: true,
	Erasure: feature.Erasing{Says: "nothing; it has only the ids that were cancelled"},
	Restore: writtenBack,
	Import:  feature.Importing{Says: "join the cluster's", Join: joinBoards},
	NewKey:  feature.Unencrypted, Older: feature.Older{Says: "ignores and drops cancellations that are over 30 days old"},
}, {
	Name: "copies of lists", Manual: "operating/several-hosts.md", Files: []string{sharedlist.Folder},
	Bound: "that of the lists", Full: "nothing; the lists refuse first",
	Erasure: feature.Erasing{Says: "follow the lists"}, Restore: feature.Restoring{Says: "follow the lists"},
	Import: feature.Importing{Says: "nothing; a single host has none"}, NewKey: feature.Unencrypted,
	Older: feature.Older{Says: "starts without pauses while the store is away"},
}, {
	Name: "journals", Manual: "handlers/durable-runs.md", Bucket: journal.BucketName,
	Bound: "the broker's room; `durable.keep`", Full: "durable messages wait",
	Remedy:  "durable messages wait until the broker has room; give it more, or lower durable.keep",
	Erasure: feature.Erasing{Says: "those of dead letters are deleted, and the others expire within 15 minutes; signals stay, as they name no customer"},
	Restore: feature.Restoring{Says: "messages go on from the backup, and repeat the later requests"},
	Import:  feature.Importing{Says: "move, and need the same key"},
	NewKey:  feature.Rekeying{Says: "rewritten", Rewrite: rekeyJournals},
	Older:   feature.Older{Says: "before 0.6.0, reads only with `key`"},
}, {
	Name: "key of journals", Manual: "operating/changing-the-key.md", Files: []string{"journal.key"},
	Bound: "one key", Full: "nothing; it does not grow",
	Erasure: hasNoCustomer, Restore: feature.NotAtBroker,
	Import: feature.Importing{Says: "stays; first move to a key under `[store]`"},
	NewKey: feature.Rekeying{Says: "counts as an old key"}, Older: feature.OwnDisk,
}, {
	Name: "limits", Manual: "sending/shared-limits.md", Bucket: LimitsBucket, Files: []string{"rates-*.json"},
	Bound: "2,000,000 groups or 512 MiB; a day, or a budget's period", Full: "messages of new groups wait",
	Remedy:  "messages of new groups wait until groups expire; use fewer values as keys",
	Erasure: expires, Restore: feature.AsInBackup,
	Import: feature.Importing{Says: "start again, because a single host counts on its disk"},
	NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "merges", Manual: "sending/unique-and-debounced.md", Bucket: merge.Bucket.Name,
	Bound: "2,000,000 groups or 512 MiB; 1 to 24 hours", Full: "messages run without being merged",
	Remedy:  "messages run without being merged until groups expire; use fewer values as keys",
	Erasure: expires, Restore: feature.AsInBackup, Import: feature.Moves, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "trees", Manual: "handlers/follow-ups.md", Bucket: tree.Bucket.Name,
	Bound: "200,000 counters of `send_total` or 32 MiB; 7 days", Full: "each host counts by itself",
	Remedy:  "each host counts send_total by itself until counters expire; raise send_total",
	Erasure: expires, Restore: feature.AsInBackup, Import: feature.Moves, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "inbox", Manual: "handlers/postgresql.md", Elsewhere: "a database of your own handlers",
	Bound: "the database's `keep`", Full: "nothing; only the age bounds it",
	Erasure: feature.Erasing{Says: "nothing; it belongs to your application's rows, and expires"},
	Restore: feature.Restoring{Says: "stays, so committed messages do not run again"},
	Import:  feature.Importing{Says: "stays in the database"}, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}, {
	Name: "ledger", Manual: "operating/finding-messages.md", Files: []string{"ledger.db*"},
	Bound: "`[ledger] max` and `keep`", Full: "drops the oldest runs", Remedy: "under [ledger], raise max, or lower keep or payloads",
	Erasure: feature.Erasing{Says: "deleted with logs and payloads", Disk: eraseLedger},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted,
	Older: feature.Older{Says: "refuses a ledger that a later release has migrated"},
}, {
	Name: "records", Manual: "shipping/comparing-versions.md", Files: []string{"records"},
	Bound: "a handler's `record.max` and `record.keep`", Full: "drops the oldest",
	Remedy:  "in the handler's setting record, raise max, or lower share or keep",
	Erasure: feature.Erasing{Says: "overwritten", Disk: eraseRecords},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: feature.OwnDisk,
}, {
	Name: "kept modules", Manual: "handlers/durable-runs.md", Files: []string{"modules"},
	Bound: "`durable.keep`", Full: "nothing; only the age bounds it",
	Erasure: feature.Erasing{Says: "nothing; it has only your own durable handlers"},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: feature.OwnDisk,
}, {
	Name: "acknowledged problems", Manual: "operating/troubleshooting.md", Files: []string{problems.AcknowledgedFile},
	Bound: "1,000, for eight days", Full: "drops the oldest, whose problem may return",
	Erasure: feature.Erasing{Says: "nothing; it has only ids and times"},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted,
	Older: feature.Older{Says: "its own problems cannot be acknowledged"},
}, {
	Name: "compiled", Manual: "operating/one-host.md", Files: []string{"cache"},
	Bound: "2 GiB, and at a start the disk's room", Full: "drops the oldest, which is compiled again", Cache: true,
	Erasure: feature.Erasing{Says: "nothing; it has no payloads"},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: feature.OwnDisk,
}}
