package results

import (
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

var older = feature.Older{Says: "keeps no results, so only its ledger has the ends of its messages",
	Lacks: feature.Lacks(func(e entry) bool { return e.Format == 0 })}

var stores = []feature.Store{{
	Name: "results", Manual: "sending/results.md", Bucket: resultstore.BucketName, Files: []string{"results.db*"},
	Bound: "`[results] max`, in the store and on each disk; `keep`", Full: "drops the oldest",
	Remedy:  "raise max or lower keep under [results], or send without results",
	Erasure: feature.Erasing{Says: "deleted", Disk: eraseDisk, Copies: eraseCopies, Shared: eraseShared},
	Restore: feature.AsInBackup, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: older,
}}
