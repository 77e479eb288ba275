package resultstore

import (
	"crypto/sha256"
	"encoding/binary"
)

// holder is whom an entry counts for when a place is full: a customer, or all other jobs together. It is 48 bits of the digest of
// the customer's name. It is 0 for an entry that was written without plans, or by an older host.
type holder int64

const holderSize = 6

func holderNamed(customer string) holder {
	sum := sha256.Sum256([]byte(customer))
	return max(1, holderIn(sum[:]))
}

func holderIn(b []byte) holder { return holder(binary.BigEndian.Uint64(b) >> (64 - 8*holderSize)) }

func (o *Options) hasPlans() bool { return o.HasPlans != nil && o.HasPlans() }

func (o *Options) holderOf(r Ref) holder {
	if !o.hasPlans() {
		return 0
	}
	return holderNamed(o.Owner(r.Queue, r.Job))
}
