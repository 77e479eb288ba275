package usage

import (
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

var stores = []feature.Store{{
	Name: "usage", Manual: "shipping/processor-time.md", Bucket: meter.BucketOptions().Name, Files: []string{"usage"},
	Bound: "1 GiB; 400 days", Full: "drops the oldest days, and reports name them",
	Remedy:  "save the reports that you still need, and give the broker more room if it has under 8 GiB",
	Erasure: feature.Erasing{Says: "stays, so that you can bill it"},
	Restore: feature.Restoring{Says: "hosts that have kept their disks write their sums again; the later sums of the others are lost"},
	Import:  feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: feature.KnownToAll,
}}
