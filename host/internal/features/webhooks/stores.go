package webhooks

import (
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

const storeName = "events"

var stores = []feature.Store{{
	Name: storeName, Manual: "sending/webhooks.md", Bucket: Bucket.Name,
	Bound: "5,000,000 ids, 1 GiB or an eighth of the broker's room; a webhook's `remember`", Full: "takes no new ids, so their repeats run",
	Remedy:  "repeats of new events run again; lower remember, or give the broker more room",
	Erasure: feature.Erasing{Says: "nothing; it has only ids and checksums, so that no repeat brings the data back"},
	Restore: feature.Restoring{Says: "forgets the events whose messages their broker has lost"},
	Import:  feature.Moves, NewKey: feature.Unencrypted, Older: feature.Older{Says: "lets repeats run when the broker has forgotten their keys"},
}, {
	Name: "counters of events", Manual: "sending/webhooks.md", Bucket: membership.Bucket, Keys: []string{counterPrefix},
	Bound: "one for each queue, host's start and day, at the queue's broker; a day longer than `remember`", Full: "nothing; only the age bounds it",
	Erasure: feature.Erasing{Says: "nothing; it has only numbers"},
	Restore: feature.Restoring{Says: "as in the backup, which shows the events that are lost"},
	Import:  feature.Moves, NewKey: feature.Unencrypted, Older: feature.Older{Says: "nothing; it does not read them"},
}}
