package swarm_test

import (
	"net/http"
	"strings"
)

const planSettings = `
plans.basic.kv = {}
plans.basic.send = ["q", "r"]
plans.basic.customer.limits = [{ running = 3 }]
plans.pro.kv = {}
plans.pro.send = ["q", "r"]
plans.pro.customer.limits = [{ running = 5 }, { cpu = "1h/h" }]
`

func jobOf(customer string) string { return customer + "-sync" }

func (m *message) hasPlan() bool { return m.job == jobOf(m.customer) }

func (m *message) givePlan(customer string) { m.customer, m.job = customer, jobOf(customer) }

// inheritPlan keeps a follow-up message within what a customer's handler may send.
func inheritPlan(m *message) {
	if m.parent.hasPlan() {
		m.givePlan(m.parent.customer)
	}
}

// deployPlan deploys the handler of a customer. Its secret has a length by which the actor tells it from others.
func (w *world) deployPlan(customer string) {
	job := jobOf(customer)
	w.liftSecret(customer)
	w.change("POST /v1/handlers/"+job+"/versions?plan=basic&customer="+customer,
		form{"secrets", `{"TOKEN": "first-secret"}`, "module", string(actor("plan"))}).must()
	w.awaitHosts(job)
}

func (w *world) movePlan(customer, plan string) {
	w.change("PUT /v1/customers/"+customer+"/plans/"+plan, nil).must()
	w.awaitHosts(jobOf(customer))
}

// secretChange is the reason of a ban, and the customer follows it.
const secretChange = "a new secret of "

func (w *world) liftSecret(customer string) {
	for _, b := range where(w.bans, func(b *ban) bool { return b.why == secretChange+customer }) {
		b.lift()
	}
}

// withPlans gives each customer a handler of its own, with stored values and a secret.
func withPlans(w *world) feature {
	setSecret := func() {
		customer, secret := pick(w, customerNames...), "later-secret-"+strings.Repeat("s", w.IntN(50))
		w.liftSecret(customer)
		a := w.change("POST /v1/handlers/"+jobOf(customer)+"/secrets", object{"set": object{"TOKEN": secret}})
		if !w.broker.simulated && a.status == http.StatusTooManyRequests && strings.Contains(a.body, customer+" is paused") {
			return // it has spent its allowance for starts, which cost nothing in simulated time
		}
		a.must()
		w.awaitHosts(jobOf(customer))
		w.forbid(secretChange+customer, nextReading, func(m *message, e event) bool {
			return m.job == jobOf(customer) && e.secret != len(secret)
		})
	}
	// The other promises show that a move costs no message, and keeps the pause, the secret and the values.
	move := func() {
		customer, plan := pick(w, customerNames...), pick(w, "basic", "pro")
		w.movePlan(customer, plan)
		type view struct{ Plan, Incomplete string }
		var got view
		w.until("a host reads the plan of "+customer+" from the store", func() bool { // any other shows its last copy
			got = read[view](w.call("GET /v1/handlers/"+jobOf(customer)+"/versions", nil))
			return got.Incomplete == ""
		})
		if got.Plan != plan {
			w.broken("%s has plan %s after its move to %s", customer, got.Plan, plan)
		}
	}
	f := feature{name: "plans", settings: func() string { return planSettings }, acts: []act{{1, setSecret}, {1, move}},
		begin: func() {
			for _, customer := range customerNames {
				w.deployPlan(customer)
			}
		},
		shape: func(m *message) {
			// A follow-up message of another job could arrive between an erasure and the next deploy, and die for lack of a handler.
			if m.parent == nil && m.cohort == nil && m.customer != "" && w.oneIn(2) {
				m.givePlan(m.customer)
			}
			if m.hasPlan() {
				m.steps += step('k', 0, m.name, "stored")
			}
		}}
	for _, customer := range customerNames {
		f.promises = append(f.promises, w.bansHold(secretChange+customer))
	}
	return f
}

// hasValue reports whether the handler of a message has the value that the message stores.
func (w *world) hasValue(m *message) bool {
	return w.call("GET /v1/handlers/"+m.job+"/value?key="+m.name, nil).or(http.StatusNotFound)
}
