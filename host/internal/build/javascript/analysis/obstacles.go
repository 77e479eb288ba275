package analysis

import (
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

const (
	useSchedule      = "add a schedule to the configuration (docs/sending/schedules.md)"
	printedSchedules = "add the [schedules] that guesthand check prints"
)

// obstacles lists what an application may do but a handler cannot. In what, $1 stands for the pattern's group.
var obstacles = []struct{ pattern, what, remedy string }{
	{`\.((?:upsert|remove|get)JobSchedulers?|getRepeatableJobs|removeRepeatable\w*)\(`,
		"BullMQ's $1 schedules nothing, and is refused in a job", printedSchedules},
	{`\brepeat: \{`, "BullMQ's option repeat schedules nothing, and is refused in a job", printedSchedules},
	{`\blifo: !0`, "BullMQ's option lifo is refused", "use priorities"},
	{`\bdeduplication: \{[^;]{0,200}?\b(extend|replace|keepLastIfActive): !0`, "BullMQ's option deduplication.$1 is refused",
		"set debounce for the handler (docs/sending/unique-and-debounced.md)"},
	{`(FlowProducer)\d*\)?\(|\.(moveToWaitingChildren|getChildrenValues)\(`, "BullMQ's flows are refused: $1",
		"let each job add the next one"},
	{`(QueueEvents)(?:Listener)?\d*\)?\(|\.(waitUntilFinished)\(`, "BullMQ's $1 is refused", "listen to the Worker, or use the host's events"},
	{`\blimiter: \{`, "a Worker's limiter has no effect", "set limits for the handler (docs/sending/shared-limits.md)"},
	{`\bnew (?:[\w$]+\.)?Worker\d*\([^,]+,\s*(?:["\x60]|new URL|[\w$.]*(?:[pP]ath|File\b))`, "a processor in its own process is refused",
		"import its file, and pass its function"},
	{`\bimport_schedule\d*\.(Cron|Interval)\)`, "@$1 runs in every instance", useSchedule},
	{`(?:join|resolve)\)?\(\s*"/",|, "file:///handler\.js"\)`, "the module has no files beside the script",
		"import the file, or grant its folder"},
}

// reportObstacles adds each obstacle to the report, once for each file that has it.
func (c *code) reportObstacles(r *report.Report) {
	seen := map[[2]string]bool{}
	add := func(m match, what, remedy string) {
		if key := [2]string{m.file, what}; !seen[key] {
			seen[key] = true
			r.AddObstacle(report.Obstacle{What: what, Remedy: remedy, Where: m.String()})
		}
	}
	for _, o := range obstacles {
		for _, m := range c.find(lazy.Regexp(o.pattern)) {
			add(m, strings.ReplaceAll(o.what, "$1", m.group), o.remedy)
		}
	}
	// Ordinary methods have the following names too, so each match needs a second look.
	for _, m := range c.find(queueMethod) {
		if receiver, method, _ := strings.Cut(m.group, "."); c.isCallOfBullMQ(m.file, receiver, method) {
			add(m, "reading or changing a queue is refused", "use the host's API (docs/reference/api.md)")
		}
	}
	if !c.definesMethod("listen") {
		for _, m := range c.find(listen) {
			add(m, "a server gets no requests", "keep it in Node if you need it; the host has health checks and metrics")
		}
	}
	for _, m := range c.find(computedImport) {
		if !isMethodHead(c.text[m.end:]) {
			add(m, "a module with a computed name is not found", "import it by a fixed name")
		}
	}
}

var (
	queueMethod = lazy.Regexp(`([\w$]+\.(?:getJobs?|getJobCounts|get(?:Active|Waiting|Delayed|Failed|Completed)\w*|` +
		`clean|obliterate|drain|remove|pause))\(`)
	queueLike      = lazy.Regexp(`[qQ]ueue\d*$`)
	injectedQueue  = lazy.Regexp(`\bInjectQueue\b`)
	listen         = lazy.Regexp(`\.listen\([^"]`) // with a text, it is usually for a channel of a database
	computedImport = lazy.Regexp(`[^\w$.#](?:__require|import)\([\w$\x60]`)
)

// isCallOfBullMQ reports whether a method's receiver, which is a variable or a field in a file, most likely holds a Queue.
func (c *code) isCallOfBullMQ(file, receiver, method string) bool {
	made := c.find(lazy.Regexp(`[^\w$]` + regexp.QuoteMeta(receiver) + `(?: =|:) (?:/\* @__PURE__ \*/ )?new (?:[\w$]+\.)*([\w$]+)`))
	inFile := func(m match) bool { return m.file == file }
	if slices.ContainsFunc(made, inFile) {
		made = slices.DeleteFunc(made, func(m match) bool { return !inFile(m) })
	} else if queueLike.MatchString(receiver) && slices.ContainsFunc(c.find(injectedQueue), inFile) {
		return true
	}
	if len(made) == 0 {
		return queueLike.MatchString(receiver) && !c.definesMethod(method)
	}
	return slices.ContainsFunc(made, func(m match) bool { return strings.TrimRight(m.group, "0123456789") == "Queue" && !c.declares(m.group) })
}

// definesMethod reports whether one of the author's classes or objects has a method of this name.
func (c *code) definesMethod(name string) bool {
	heads := c.find(lazy.Regexp(`(?m)(?:^ +|[{,] )(?:static )?(?:async )?` + regexp.QuoteMeta(name) + `\(`))
	return slices.ContainsFunc(heads, func(m match) bool { return isMethodHead(c.text[m.end:]) })
}

// declares reports whether the author's code has a class, a function or a variable of this name.
func (c *code) declares(name string) bool {
	name = regexp.QuoteMeta(name)
	return regexp.MustCompile(`\b(?:class|function) ` + name + `\b|[ (]` + name + ` = `).MatchString(c.text)
}

// isMethodHead reports whether the text after an opening parenthesis holds the parameters of a method, and not the
// arguments of a call. Only parameters are followed by a brace.
func isMethodHead(text string) bool {
	depth := 1
	for i, letter := range text {
		switch letter {
		case '(':
			depth++
		case ')':
			depth--
		}
		if depth == 0 {
			return strings.HasPrefix(text[i:], ") {")
		}
	}
	return false
}
