package background

import "time"

// Between messages, a guest may compute for one part in cpuShare of the time. It can save up cpuBurst of computing time.
const (
	cpuShare = 10
	cpuBurst = time.Second
)

// CPUBudget limits the processor time of background work. The zero value is a full budget.
type CPUBudget struct {
	paidUntil time.Time // when the guest will have earned all the time that it has computed
}

// Charge counts the time that the guest has just computed. It returns how long the guest must pause to stay within its
// share. The result is 0 or negative if the guest need not pause.
func (b *CPUBudget) Charge(now time.Time, computed time.Duration) (pause time.Duration) {
	if b.paidUntil.Before(now) {
		b.paidUntil = now
	}
	b.paidUntil = b.paidUntil.Add(cpuShare * computed)
	return b.paidUntil.Sub(now) - cpuShare*cpuBurst
}

// Waive cancels a pause that Charge has returned, so that the guest does not have to make up for it later.
func (b *CPUBudget) Waive(pause time.Duration) { b.paidUntil = b.paidUntil.Add(-pause) }
