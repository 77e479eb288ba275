package config

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/jobname"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Token is [admin.tokens.NAME].
type Token struct {
	Token Secret
	Roles []string // send, read, inspect, operate or deploy
	// Queues limits the roles. Each entry is QUEUE, QUEUE/JOB or QUEUE/PREFIX*, and no two overlap. Without entries there is no limit.
	Queues []string
	// Plans limits the roles to the handlers of these plans. Queues is never empty then.
	Plans []string
	// Customer limits Plans to the handlers of one customer, who also gets the handlers that the token adds. With AnyCustomer, each
	// deploy may name one. With "", new handlers belong to a customer with the token's name.
	Customer string
}

// AnyCustomer is the Customer of a token that deploys for all customers.
const AnyCustomer = "*"

var customerName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$`)

// CheckCustomer returns an error if a handler cannot belong to a customer of this name. The error continues a sentence that
// begins with the name.
func CheckCustomer(name string) error {
	if !customerName.MatchString(name) {
		return errors.New("is not a name for a customer; use 1 to 128 letters, digits, dots, @, _ and -, and start with a letter or digit")
	}
	return nil
}

func parseTokenCustomer(name string) (string, error) {
	if name == AnyCustomer {
		return name, nil
	}
	return name, CheckCustomer(name)
}

func validRole(name string) bool {
	return slices.Contains([]string{"send", "read", "inspect", "operate", "deploy"}, name)
}

// validPlace allows any text as the job, because a queue's `jobs` table can route such names.
func validPlace(place string) bool {
	queue, job, named := strings.Cut(place, "/")
	return ValidQueue(queue) && (!named || job != "") && !strings.Contains(job, "*")
}

// validTokenPlace also allows a * at the end of the job.
func validTokenPlace(place string) bool {
	start, isPrefix := jobname.Prefix(place)
	return validPlace(place) || (isPrefix && strings.Contains(start, "/") && validPlace(start+"a"))
}

func readTokens(n Node, a *Admin) {
	for _, child := range n.children() {
		if !ValidJob(child.Name()) {
			child.Fail("is not a name for a token; %s", JobNameRule)
		}
		if a.Tokens == nil {
			a.Tokens = map[string]Token{}
		}
		a.Tokens[child.Name()] = readToken(child)
	}
}

func readToken(n Node) (t Token) {
	given := n.Table(Fields{
		"token":    secret((*string)(&t.Token)),
		"roles":    filled(List(&t.Roles, "send", Must(validRole, "is not a role; write send, read, inspect, operate or deploy"))),
		"queues":   filled(List(&t.Queues, "default", Must(validTokenPlace, "is not QUEUE, QUEUE/JOB or QUEUE/PREFIX*"))),
		"plans":    filled(List(&t.Plans, "basic", Must(queueName.MatchString, "is not a name for a plan"))),
		"customer": Parsed(&t.Customer, "acme", parseTokenCustomer),
	})
	if given["customer"] && !given["plans"] {
		n.Key("customer").Fail(`needs plans, because only their handlers belong to a customer; add a list such as plans = ["basic"]`)
	}
	if !given["token"] {
		n.Fail(`has no token; add token = "env:NAME"`)
	}
	if !given["roles"] {
		n.Fail(`has no roles; add a list such as roles = ["send"]`)
	}
	return t
}

// filled refuses an empty list, which could mean "all" as well as "none".
func filled(set Setter) Setter {
	return func(n Node) {
		if values, ok := n.Value.([]any); ok && len(values) == 0 {
			n.Fail("is empty; write at least one entry")
		}
		set(n)
	}
}

func (c *Config) checkTokens(root Node) {
	owners := map[Secret]string{c.Admin.Token: "admin"}
	for _, name := range slices.Sorted(maps.Keys(c.Admin.Tokens)) {
		t, n := c.Admin.Tokens[name], root.Key("admin", "tokens", name)
		if owner, taken := owners[t.Token]; taken && t.Token != "" {
			n.Key("token").Fail("has the same value as the token of [%s]; give each token its own", owner)
		}
		owners[t.Token] = "admin.tokens." + name
		c.checkPlaces(n.Key("queues"), t)
		for _, plan := range t.Plans {
			Refer(n.Key("plans"), "plans", plan, c.Plans)
		}
	}
}

func (c *Config) checkPlaces(n Node, t Token) {
	namesJob := false
	for _, place := range t.Queues {
		queue, job, named := strings.Cut(place, "/")
		Refer(n, "queues", queue, c.Queues)
		if !named {
			if len(t.Plans) > 0 {
				n.Fail("has the whole queue %s, which includes jobs outside the token's plans; write %q", queue, queue+"/*")
			}
			continue
		}
		namesJob = true
		for _, other := range t.Queues {
			if other != place && (other == queue || jobname.Matches(other, place)) {
				n.Fail("has %q, which includes %q; remove one of them", other, place)
			}
		}
		q := c.Queues[queue]
		jobs := []string{job}
		if _, isPrefix := jobname.Prefix(job); !isPrefix {
			ReferToJob(n, c, queue, job)
		} else if q.Handler == "" {
			jobs = slices.DeleteFunc(slices.Sorted(maps.Keys(q.Jobs)), func(name string) bool { return !jobname.Matches(job, name) })
		}
		for _, job := range jobs {
			handler := queue + "/" + q.Route(job)
			if !slices.ContainsFunc(t.Queues, func(other string) bool { return jobname.Matches(other, handler) }) {
				n.Fail("has %q, but its runs and results are kept under the name of its handler; add %q", place, handler)
			}
		}
	}
	if slices.Contains(t.Roles, "deploy") && len(t.Queues) > 0 && !namesJob {
		n.Fail("names no job that the role deploy could replace; write QUEUE/JOB")
	}
}

// tokensReload reports whether a running host can take over the tokens of next. It keeps its address until a restart,
// so it must not lose its last token because of a new address.
func (a Admin) tokensReload(next Admin) bool {
	return a.Listen == next.Listen || (a.hasTokens() && next.hasTokens())
}

func (a Admin) hasTokens() bool { return a.Token != "" || len(a.Tokens) > 0 }
