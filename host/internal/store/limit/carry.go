package limit

import (
	"context"
	"slices"
	"time"
)

// Carry makes the budgets among to at least as spent as those among from. Calling it again changes nothing. A budget follows the one
// with its period, or else the most spent one. A smaller budget is only used up: it gets no more debt than the old one had.
func (l *Limiter) Carry(ctx context.Context, job string, from, to []Limit) error {
	for _, next := range plainBudgets(to) {
		before := plainBudgets(from)
		if samePeriod := func(old Limit) bool { return old.Per == next.Per }; slices.ContainsFunc(before, samePeriod) {
			before = slices.DeleteFunc(before, func(old Limit) bool { return !samePeriod(old) })
		}
		var owed time.Duration
		for _, old := range before {
			spent, err := l.spent(ctx, job, old)
			if err != nil {
				return err
			}
			owed = max(owed, min(spent, next.CPU+max(0, spent-old.CPU)))
		}
		spent, err := l.spent(ctx, job, next)
		if err == nil && owed > spent {
			l.charge(accountName(job, next, ""), next, owed-spent+time.Microsecond) // so that rounding leaves nothing of a spent budget
			_, err = l.spent(ctx, job, next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func plainBudgets(all []Limit) []Limit {
	return slices.DeleteFunc(slices.Clone(all), func(l Limit) bool { return !l.isBudget() || l.Key != "" })
}

// spent writes this host's charges for a budget, and returns how much of it is used in the current period.
func (l *Limiter) spent(ctx context.Context, job string, budget Limit) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(accountName(job, budget, ""), budget)
	if l.exchange(ctx, a, true); a.failed || a.asked.IsZero() {
		return 0, ErrUnknown
	}
	used := budget.advance(budget.advance(a.mark, a.sending), a.unsent) - budget.periodOf(time.Now().UnixNano())
	return time.Duration(float64(max(0, used)) * float64(budget.CPU) / float64(budget.Per)), nil
}
