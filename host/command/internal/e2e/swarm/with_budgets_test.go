package swarm_test

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// spender is a customer of its own, because its messages wait until the seed winds down.
	spender     = "initech"
	spentBudget = "its spent budget"
)

// withBudgets lets a customer spend its budget for the day, and then moves it between two plans. No further message of it may run.
//
// Measured processor time decides nothing. The one run that must pass finds the budget untouched, and overdraws it by the fixed price
// of its calls. The deploy, whose start is billed, comes before the budget.
func withBudgets(w *world) feature {
	plans := []string{"small", "large"}
	var spent *ban
	var waiting []*message // sent after a move
	send := func(steps string) *message {
		m := w.newMessage(nil, plain, func(m *message) {
			m.givePlan(spender)
			m.steps = steps
		})
		w.send(m)
		return m
	}
	spend := func() {
		if w.oneIn(2) {
			slices.Reverse(plans)
		}
		w.deployPlan(spender)
		w.movePlan(spender, plans[0])
		const day = 24 * time.Hour
		midnight := time.Now().Truncate(day).Add(day)
		m := send(strings.Repeat(step('k', 0, "key", "stored"), 41)) // 0.05 ms each
		w.until(m.name+" has spent the budget", func() bool { return len(w.eventsOf(m, "succeeded")) > 0 })
		time.Sleep(soon) // the manual gives no sign that the other hosts have learnt of a charge
		spent = w.forbid(spentBudget, 0, func(other *message, e event) bool { return other.customer == spender && e.at.Before(midnight) })
	}
	move := func() {
		slices.Reverse(plans)
		w.movePlan(spender, plans[0])
		waiting = append(waiting, send(""))
	}
	return feature{name: "budgets", needs: []string{"plans"}, begin: spend, acts: []act{{1, move}}, promises: []func(){w.bansHold(spentBudget)},
		windDown: func() {
			spent.lift()
			w.movePlan(spender, "basic")
		},
		reached: func() bool {
			return slices.ContainsFunc(waiting, func(m *message) bool { return w.excuse(m) == "" && spent.has(m.sending.until.Add(soon)) })
		},
		settings: func() string {
			limits := []string{"limits", "customer.limits"}[w.seed/2%2] // a handler's budget, or the customer's
			return fmt.Sprintf("plans.small = { kv = {}, %[1]s = [{ cpu = '1ms/d' }] }\nplans.large = { kv = {}, %[1]s = [{ cpu = '2ms/d' }] }", limits)
		}}
}
