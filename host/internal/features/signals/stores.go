package signals

import "github.com/guesthand/guesthand/host/internal/fleet/feature"

var stores = []feature.Store{{
	Name: "traces of signals", Manual: "handlers/durable-runs.md", Bucket: bucket.Name,
	Bound: "10,000 for each queue, and 256 MiB; 30 days", Full: "drops the oldest",
	Erasure: feature.Erasing{Says: "nothing; a signal names no customer"},
	Restore: feature.AsInBackup,
	Import:  feature.Importing{Says: "move, unless a signal was sent to that queue in the cluster"},
	NewKey:  feature.Unencrypted, Older: feature.Older{Says: "before 0.6.0, leaves no trace"},
}}
