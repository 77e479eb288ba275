package quota

import "github.com/guesthand/guesthand/host/internal/fleet/feature"

var stores = []feature.Store{{
	Name: "waiting bytes", Manual: "shipping/plans.md", Bucket: bucketOptions.Name,
	Bound: "4,000 customers in each queue", Full: "leaves out the smallest",
	Erasure: feature.Erasing{Says: "counted again"}, Restore: feature.Restoring{Says: "counted again"},
	Import: feature.Importing{Says: "counted again"}, NewKey: feature.Unencrypted,
	Older: feature.Older{Says: "before 0.6.0, refuses no send; the others count its messages later"},
}}
