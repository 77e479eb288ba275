package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file reads [plans.NAME]. within_plan.go reads the settings that a handler brings to its plan.

// Plan is [plans.NAME].
type Plan struct {
	// Handler has the most that each handler of the plan may have.
	Handler Handler
	// MaxHandlers is how many handlers one customer may have in the plan; 0: any number.
	MaxHandlers int
	// MaxModule is how many bytes a new module may have; 0: as many as that of any handler.
	MaxModule int64
	// OtherCustomers lets the plan's handlers run messages that name another customer than their owner.
	OtherCustomers bool
	Customer       CustomerLimits
}

// CustomerLimits is [plans.NAME.customer]: what all handlers of one customer may take together, on all hosts.
type CustomerLimits struct {
	Limits []limit.Limit
	// Waiting is how many bytes the customer's unfinished messages may have; 0: a share of the broker.
	Waiting int64
	// Schedules is how many schedules may send to the customer's handlers; nil: the default.
	Schedules *int
	// ScheduleInterval is the shortest time between two messages of such a schedule; 0: the default.
	ScheduleInterval time.Duration
	// History is how many bytes of texts the customer may add to the history in an hour; nil: the default.
	History *int64
	// Dead is how many bytes the customer's dead letters may have in each queue; 0: the default.
	Dead int64
}

// LimitsOfCustomer returns the limits that a customer's handlers in a plan share.
func LimitsOfCustomer(p Plan, customer string) []limit.Limit {
	all := slices.Clone(p.Customer.Limits)
	for i := range all {
		all[i].Pool = p.Handler.Plan + "/" + customer
	}
	return all
}

// planCeilings are the numbers of a plan that its handlers may lower. For each of them, 0 means that there is no limit.
var planCeilings = []string{"timeout", "cpu", "memory", "concurrency", "payload", "result", "error", "log", "call_depth",
	"start_timeout", "send_max", "send_total", "send_bytes"}

// planKeys are the other keys of a plan. A key of handlers that neither list has is not available within a plan.
var planKeys = []string{"rate", "limits", "retry", "kv", "send", "http", "compile_memory", "compile_time", hidePayload, redact}

// notOfHandlers are the keys of a plan that are not fields of Handler.
var notOfHandlers = []string{"max_handlers", "max_module", "other_customers", "customer"}

// planCustomerKey is where messages name their customer if the configuration has plans, and names no such place.
const planCustomerKey limit.Key = "header:Customer"

// CustomerIn returns where the messages of a queue name their customer: at first, or else at second. Both may be "". The queue's
// setting fair comes before the default of customer, but not before a value in the file.
func CustomerIn(c *Config, q *Queue) (first, second limit.Key) {
	switch {
	case q.Fair == "" || q.Fair == c.Customer:
		return c.Customer, ""
	case c.Customer == "" || c.customerByDefault:
		return q.Fair, c.Customer
	}
	return c.Customer, q.Fair
}

// CustomerHeader returns the name of a header in which a message of a queue can name its customer, or "".
func CustomerHeader(c *Config, q *Queue) string {
	first, second := CustomerIn(c, q)
	for _, key := range []limit.Key{first, second} {
		if name, ok := strings.CutPrefix(string(key), "header:"); ok {
			return name
		}
	}
	return ""
}

// CustomerIsDefault reports whether the file does not set customer, so that only its plans do.
func CustomerIsDefault(c *Config) bool { return c.customerByDefault }

// SchedulesOf returns how many stored schedules a customer may have in a plan.
func SchedulesOf(p Plan) int { return *cmp.Or(p.Customer.Schedules, new(20)) }

// HistoryOf returns how many bytes of texts a customer of a plan may add to the history in an hour.
func HistoryOf(p Plan) int64 {
	if p.Customer.History == nil {
		return 16 << 20
	}
	return *p.Customer.History
}

// defaultPlan does not depend on [limits], because that section describes the operator's own handlers.
func defaultPlan() Handler {
	p := defaultHandler()
	p.Concurrency = 4
	p.SendMax = 100
	p.SendTotal = 1000
	p.SendBytes = 1 << 20
	p.SendAsCustomer = true
	return p
}

func readPlans(n Node, c *Config) {
	c.Plans = map[string]Plan{}
	Named(c.Plans, readPlan)(n)
}

func readPlan(n Node) (plan Plan) {
	p := defaultPlan()
	p.Plan, p.written = n.Name(), tableOf(n.Value)
	if !queueName.MatchString(p.Plan) {
		n.Fail("is not a name for a plan; %s", QueueNameRule)
	}
	known := handlerFields(&p)
	maps.DeleteFunc(known, func(key string, _ Setter) bool {
		return !slices.Contains(planCeilings, key) && !slices.Contains(planKeys, key)
	})
	known["max_handlers"] = Integer(&plan.MaxHandlers, 0, maxCount)
	known["max_module"] = Size(&plan.MaxModule, 1, 1<<40)
	known["other_customers"] = Boolean(&plan.OtherCustomers)
	known["customer"] = func(n Node) {
		var schedules int
		var history int64
		given := n.Table(Fields{"limits": sharedLimits(&plan.Customer.Limits), "waiting": Size(&plan.Customer.Waiting, 64<<10, 1<<40),
			"schedules": Integer(&schedules, 0, maxCount), "schedule_interval": DurationFrom(&plan.Customer.ScheduleInterval, time.Second),
			"history": Size(&history, 0, 1<<40), "dead": Size(&plan.Customer.Dead, 64<<10, 1<<40)})
		if given["schedules"] {
			plan.Customer.Schedules = &schedules
		}
		if given["history"] {
			plan.Customer.History = &history
		}
	}
	p.given = n.Table(known)
	for _, key := range notOfHandlers {
		delete(p.given, key)
	}
	if p.KV != nil && p.KV.Bucket != "" {
		n.Key("kv", "bucket").Fail("cannot be set in a plan, because each of its handlers has a bucket of its own; remove it")
	}
	hasKey := func(l limit.Limit) bool { return l.Key != "" }
	if slices.ContainsFunc(plan.Customer.Limits, hasKey) {
		n.Key("customer", "limits").Fail("cannot have a key, because these limits hold for each customer already; remove it")
	}
	if slices.ContainsFunc(p.Limits, hasKey) {
		n.Key("limits").Fail("cannot have a key in a plan, because a handler could evade the limit with follow-up messages " +
			"that have other values; without a key, a limit holds for each handler")
	}
	if p.HTTP != nil {
		checkPlanHTTP(n.Key("http"), p.HTTP)
	}
	plan.Handler = p
	return plan
}

// checkPlanHTTP refuses what would give the operator's credentials or private networks to servers that a customer chooses.
func checkPlanHTTP(n Node, h *HTTP) {
	for key, given := range map[string]bool{"inject": h.Inject != nil, "certificates": h.Certificates != nil, "aws": h.AWS != nil} {
		if given {
			n.Key(key).Fail("cannot be set in a plan, because all of its handlers would share one identity; deploy them with secrets")
		}
	}
	if !slices.ContainsFunc(h.Allow, isEveryServer) {
		return
	}
	const remedy = `does not work with "*" in a plan, because a handler could then name a private server; remove one of them`
	if len(h.Private) > 0 {
		n.Key("allow_private").Fail(remedy)
	}
	if h.Proxy != nil && h.Proxy.Resolves {
		n.Key("proxy", "resolves").Fail(remedy)
	}
}

func isEveryServer(t egress.Target) bool {
	domain, wild := t.Wildcard()
	return wild && domain == ""
}

// completePlans gives the follow-up messages of a plan's handlers a place for their customer. It also gives a token that is
// limited only to plans every job of each queue, of which it then reaches the jobs of its plans.
func (c *Config) completePlans() {
	if c.customerByDefault = len(c.Plans) > 0 && c.Customer == ""; c.customerByDefault {
		c.Customer = planCustomerKey
	}
	for name, t := range c.Admin.Tokens {
		if len(t.Plans) == 0 || len(t.Queues) > 0 {
			continue
		}
		for _, queue := range slices.Sorted(maps.Keys(c.Queues)) {
			t.Queues = append(t.Queues, queue+"/*")
		}
		c.Admin.Tokens[name] = t
	}
}

func (c *Config) checkPlans(root Node) {
	for name, p := range c.Plans {
		n := root.Key("plans", name)
		if !c.Store.Handlers {
			n.Fail("needs the store, which keeps the handlers of plans and their secrets; add handlers = true and a key under [store]")
		}
		for _, place := range p.Handler.Send {
			queue, job, named := strings.Cut(place, "/")
			Refer(n.Key("send"), "queues", queue, c.Queues)
			if named {
				ReferToJob(n.Key("send"), c, queue, job)
			}
			if format := c.Queues[queue].Format; format != "" {
				n.Key("send").Fail("has the queue %s, where a message in the format %q can start other tasks; use a queue without format",
					queue, format)
			}
		}
	}
}
