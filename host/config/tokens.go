package config

import (
	"maps"
	"slices"
	"strings"
)

// Token is [admin.tokens.NAME].
type Token struct {
	Token Secret
	Roles []string // send, read, operate or deploy
	// Queues limits the roles. Each entry is QUEUE or QUEUE/JOB, and no two overlap. Without entries there is no limit.
	Queues []string
}

func validRole(name string) bool {
	return slices.Contains([]string{"send", "read", "operate", "deploy"}, name)
}

// validPlace allows any text as the job, because a queue's `jobs` table can route such names.
func validPlace(place string) bool {
	queue, job, named := strings.Cut(place, "/")
	return validQueue(queue) && (!named || job != "") && !strings.Contains(job, "*")
}

func readTokens(n node, a *Admin) {
	for _, child := range n.children() {
		if !ValidJob(child.name()) {
			child.fail("is not a name for a token; %s", jobNameRule)
		}
		if a.Tokens == nil {
			a.Tokens = map[string]Token{}
		}
		a.Tokens[child.name()] = readToken(child)
	}
}

func readToken(n node) (t Token) {
	given := n.table(fields{
		"token":  secret((*string)(&t.Token)),
		"roles":  filled(list(&t.Roles, "send", must(validRole, "is not a role; write send, read, operate or deploy"))),
		"queues": filled(list(&t.Queues, "default", must(validPlace, "is neither QUEUE nor QUEUE/JOB"))),
	})
	if !given["token"] {
		n.fail(`has no token; add token = "env:NAME"`)
	}
	if !given["roles"] {
		n.fail(`has no roles; add a list such as roles = ["send"]`)
	}
	return t
}

// filled refuses an empty list, which could mean "all" as well as "none".
func filled(set setter) setter {
	return func(n node) {
		if values, ok := n.v.([]any); ok && len(values) == 0 {
			n.fail("is empty; write at least one entry")
		}
		set(n)
	}
}

func (c *Config) checkTokens(root node) {
	owners := map[Secret]string{c.Admin.Token: "admin"}
	for _, name := range slices.Sorted(maps.Keys(c.Admin.Tokens)) {
		t, n := c.Admin.Tokens[name], root.key("admin", "tokens", name)
		if owner, taken := owners[t.Token]; taken && t.Token != "" {
			n.key("token").fail("has the same value as the token of [%s]; give each token its own", owner)
		}
		owners[t.Token] = "admin.tokens." + name
		c.checkPlaces(n.key("queues"), t)
	}
}

func (c *Config) checkPlaces(n node, t Token) {
	namesJob := false
	for _, place := range t.Queues {
		queue, job, named := strings.Cut(place, "/")
		refer(n, "queues", queue, c.Queues)
		if named {
			c.referToJob(n, queue, job)
		}
		if named && slices.Contains(t.Queues, queue) {
			n.fail("has %q, which includes %q; remove one of them", queue, place)
		}
		q := c.Queues[queue]
		if handler := queue + "/" + q.Route(job); named && !slices.Contains(t.Queues, handler) {
			n.fail("has %q, but its runs and results are kept under the name of its handler; add %q", place, handler)
		}
		namesJob = namesJob || named
	}
	if slices.Contains(t.Roles, "deploy") && len(t.Queues) > 0 && !namesJob {
		n.fail("names no job that the role deploy could replace; write QUEUE/JOB")
	}
}

// tokensReload reports whether a running host can take over the tokens of next. It keeps its address until a restart,
// so it must not lose its last token because of a new address.
func (a Admin) tokensReload(next Admin) bool {
	return a.Listen == next.Listen || (a.hasTokens() && next.hasTokens())
}

func (a Admin) hasTokens() bool { return a.Token != "" || len(a.Tokens) > 0 }
