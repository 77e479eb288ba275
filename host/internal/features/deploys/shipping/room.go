package shipping

import (
	"encoding/base64"
	"encoding/json"

	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// This file divides the store among customers. A value of the store has about 40 of 10,000 records, and at most 1 MiB on NATS.
// Customers choose the names of their jobs, and with them the value, so one customer must not be able to fill it.

// Sizes of all records in one value, by roomOf.
const (
	// Above tightRoom, a deploy within a plan keeps only keptIfTight versions.
	tightRoom   = 384 << 10
	keptIfTight = 3
	// Above sharedRoom, a customer's records grow only up to customerRoom.
	sharedRoom   = 512 << 10
	customerRoom = 64 << 10
	// Above plansRoom, only the records of jobs without a plan grow.
	plansRoom = 896 << 10
)

// maxRefusal is how much of a host's refusal the record of a canary keeps.
const maxRefusal = 1000

// roomOf returns an upper bound for the size of a sealed record. No rollback, removal or end of a canary raises it, so these are
// never refused.
func roomOf(r record.Record) int {
	const (
		ofRecord  = 1024
		ofVersion = 512
		ofSecret  = 8
		ofCanary  = 512
		ofVerdict = 16 << 10 // the texts with which a running canary may end
	)
	n := ofRecord
	for _, v := range r.Versions {
		n += ofVersion + quotedSize(v.Token+v.Label)
		for _, label := range v.EarlierLabels {
			n += quotedSize(label) + len(",")
		}
	}
	for _, secrets := range []map[string][]byte{r.Owner.Secrets, r.CanarySecrets} {
		for name, encrypted := range secrets {
			n += ofSecret + len(name) + base64.StdEncoding.EncodedLen(len(encrypted))
		}
	}
	if c := r.Canary; r.Running() != nil {
		n += ofCanary + ofVerdict
	} else if c != nil {
		n += ofCanary + quotedSize(c.Reason+c.Message+c.Error)
	}
	return n
}

func quotedSize(text string) int {
	quoted, _ := json.Marshal(text) // every string can be encoded
	return len(quoted)
}

// roomWith returns the room of all records in a value if that has r, and the part of r's customer.
func (p *publisher) roomWith(r record.Record) (all, own int) {
	for _, other := range append(p.store.catalog.Neighbours(r.Job), r) {
		room := roomOf(other)
		all += room
		if other.Owner.Customer == r.Owner.Customer {
			own += room
		}
	}
	return all, own
}

// versionsToKeep returns how many versions a record keeps after a deploy.
func (p *publisher) versionsToKeep(r record.Record) int {
	if !r.Owner.Exists() {
		return record.Kept
	}
	if all, _ := p.roomWith(r); all > tightRoom {
		return keptIfTight
	}
	return record.Kept
}

// replaceIfRoom is replaceWith, but it does not let the record of a plan's handler grow into the room of others.
func (p *publisher) replaceIfRoom(revision int64, next record.Record) func(*record.Record) error {
	return func(now *record.Record) error {
		before := roomOf(*now)
		if err := replaceWith(revision, next)(now); err != nil || !next.Owner.Exists() || roomOf(next) <= before {
			return err
		}
		switch all, own := p.roomWith(next); {
		case all > plansRoom:
			p.gauges.versions.Refused(1)
			return fail(ErrRefused, "the part of the store that keeps the record of %s is full; use another name for the job, "+
				"use smaller secrets, or remove handlers that are not needed", next.Job)
		case all > sharedRoom && own > customerRoom:
			return fail(ErrRefused, "the customer %s has used its share of the part of the store that keeps the record of %s; "+
				"use another name for the job, use smaller secrets, or remove handlers that are not needed", next.Owner.Customer, next.Job)
		}
		return nil
	}
}
