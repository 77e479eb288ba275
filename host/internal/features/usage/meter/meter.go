// Package meter adds up the processor time of handlers by job and customer, exactly enough to bill by.
//
// Each host adds up in memory (book.go), in totals for the day and for the hour (record.go). Every few seconds it
// writes the changed pages of those totals to its data directory and to the store (storage.go). Only one process ever writes a
// page, and a page has totals, so writing it again does no harm. A report reads the pages of all hosts, including the hosts
// that no longer exist (report.go).
package meter

import "time"

const (
	day = 24 * time.Hour

	// writeEvery is how often a host writes its sums, and so what a crash can lose. It divides an hour.
	writeEvery = 10 * time.Second
	// keepHours and keepDays are how long the sums of an hour and of a day are kept after the end of their day.
	keepHours = 7 * day
	keepDays  = 400 * day

	// Senders choose the names of customers. A process tells so many of them apart on one day: for one job, and in all.
	maxCustomersOfJob = 10_000
	maxCustomers      = 50_000
)

// Others takes the place of the customers beyond those bounds.
const Others = "(others)"

// Account says who has used processor time.
type Account struct {
	Queue    string `json:"queue,omitempty"` // "" for time outside of runs
	Job      string `json:"job,omitempty"`
	Customer string `json:"customer,omitempty"`
	Plan     string `json:"plan,omitempty"` // at that time; also "" in the sums of older hosts
	// Life is "" for the first customer of a name. For a later one, it is the time of the erasure that has freed the name.
	Life string `json:"life,omitempty"`
}

// Use is processor time, and the number of runs that it comes from.
type Use struct {
	Runs int64         `json:"runs"`
	CPU  time.Duration `json:"cpu"`
	// HostStarts is the processor time of the starts that a host has chosen. It is not part of CPU, so older hosts do not bill it.
	HostStarts time.Duration `json:"host_starts,omitempty"`
}

func (u *Use) add(more Use) {
	u.Runs += more.Runs
	u.CPU += more.CPU
	u.HostStarts += more.HostStarts
}

// dayOf returns the beginning of the day in UTC that contains t.
func dayOf(t time.Time) time.Time { return t.UTC().Truncate(day) }

// isKept reports whether the sums of a day with this lifetime are still there.
func isKept(date time.Time, keep time.Duration, now time.Time) bool {
	return now.Before(date.Add(day + keep))
}
