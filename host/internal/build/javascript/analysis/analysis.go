// Package analysis reads the bundle of a BullMQ application for the report of `build`. Such an application needs its servers
// to start, so the analysis searches the bundle's text and runs nothing. It may miss computed values, and it never changes
// the module.
package analysis

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// UsesBullMQ reports whether a script contains guesthand's stand-in for BullMQ's queues and workers.
func UsesBullMQ(s guest.Script) bool {
	return slices.ContainsFunc(s.Files, func(f guest.File) bool { return strings.HasSuffix(f.Name, ":bullmq-base.js") })
}

// Analyze reports a script's jobs, its obstacles and a configuration to start from. hasWorkers is true if the script starts
// a Worker.
func Analyze(s guest.Script) (_ report.Report, hasWorkers bool) {
	r := &report.Report{}
	c := readCode(s)
	served, hasWorkers := c.reportJobs(r)
	c.reportObstacles(r)
	r.Merge(report.Report{Obstacles: c.absentCalls(s.Code)})
	c.suggestQueues(r, served)
	c.suggestGrants(r, hasWorkers)
	size := len(s.Code) >> 20
	if size >= 4 { // these limits are estimates, because the script may not start here
		r.Suggest(report.Handler, fmt.Sprintf(`memory = "%dMiB"`, 16*size+64), fmt.Sprintf(`start_timeout = "%ds"`, 5*size))
	}
	return *r, hasWorkers
}

var (
	worker   = lazy.Regexp(`(?:\bnew (?:[\w$]+\.)?Worker|\bProcessor)` + firstArgument)
	queue    = lazy.Regexp(`(?:\bnew (?:[\w$]+\.)?Queue|\bInjectQueue)` + firstArgument)
	nameTest = lazy.Regexp(`\bjob\d*\.name [!=]==? ("[^"]+"|[\w$.]+)`)
	nameCase = lazy.Regexp(`(?m)^( *)switch \(.*\bjob\d*\.name\) \{$`)
	attempts = lazy.Regexp(`\battempts: (\d{1,6})\b`)

	notInName = lazy.Regexp(`[^a-z0-9_-]+`)
)

const maxQueueName = 48

// hostQueue converts the name of a BullMQ queue to the host's form. It must agree with hostQueue in platforms/workers.js.
func hostQueue(name string) string {
	name = strings.TrimRight(strings.TrimLeft(notInName.ReplaceAllString(strings.ToLower(name), "-"), "-_"), "-")
	return name[:min(len(name), maxQueueName)]
}

// reportJobs adds the jobs of each Worker to the report, and returns the known queues that have a Worker.
func (c *code) reportJobs(r *report.Report) (served []string, hasWorkers bool) {
	workers := c.find(worker)
	names := c.jobNames()
	for _, w := range workers {
		if strings.HasPrefix(w.group, "{") {
			r.AddObstacle(report.Obstacle{What: "this Worker is not BullMQ's, so the host does not manage its jobs", Where: w.String(),
				Remedy: "start it only in Node"})
			continue
		}
		hasWorkers = true
		queue := hostQueue(c.value(w.group))
		if queue == "" {
			r.AddObstacle(report.Obstacle{What: "the queue of a Worker is computed: " + w.group, Where: w.String(),
				Remedy: "guesthand check starts the program, and prints its queues", UntilStarted: true})
		} else {
			served = append(served, queue)
		}
		own := names[w.file]
		if own == nil || slices.ContainsFunc(workers, func(other match) bool { return other.file == w.file && other != w }) {
			own = []string{"*"}
		}
		for _, name := range own {
			r.AddJob(report.Job{Name: name, Queue: queue, Where: w.String(), UntilStarted: queue == ""})
		}
	}
	return served, hasWorkers
}

// jobNames returns, for each file, the values with which the file compares job.name in conditions and switch statements.
func (c *code) jobNames() map[string][]string {
	tests := c.find(nameTest)
	for _, s := range c.find(nameCase) {
		body, _, _ := strings.Cut(c.text[s.offset:], "\n"+s.group+"}")
		for _, m := range regexp.MustCompile(`\n`+s.group+`  case ("[^"]+"|[\w$.]+)`).FindAllStringSubmatch(body, -1) {
			tests = append(tests, match{place: s.place, group: m[1]})
		}
	}
	names := map[string][]string{}
	for _, t := range tests {
		names[t.file] = append(names[t.file], cmp.Or(c.value(t.group), t.group))
	}
	return names
}

func (c *code) suggestQueues(r *report.Report, served []string) {
	maximum := 1
	for _, m := range c.find(attempts) {
		n, _ := strconv.Atoi(m.group) // the pattern allows only digits
		maximum = max(maximum, n)
	}
	var targets []string
	for _, q := range c.find(queue) {
		name := hostQueue(c.value(q.group))
		if name != "" {
			targets = append(targets, name)
		}
	}
	for _, name := range slices.Concat(served, targets) {
		r.Suggest("brokers.local", `driver = "embedded"`)
		r.Suggest("queues."+name, `broker = "local"`, fmt.Sprintf("retry = { max_attempts = %d }", maximum))
	}
	for _, name := range served {
		r.Suggest("queues."+name, `handler = "$JOB"`, "concurrency = 1")
	}
	r.AllowSends(targets...)
}

var (
	uniqueJob = lazy.Regexp(`\b(?:jobId|deduplication)\b`)
	server    = lazy.Regexp("(?:fetch|[uU][rR][lL]\\d* =|\\.get|\\.post)[(\\s]+[\"`]https://([a-z0-9.-]+\\.[a-z]+)[/\"`]")
	variable  = lazy.Regexp(`\bprocess\.env\.([A-Z][A-Z0-9_]+)|[cC]onfig\w*\.get(?:OrThrow)?\(\s*"([A-Z][A-Z0-9_]+)"`)
)

// ports maps the npm packages that are clients of a server to that server's usual port.
var ports = map[string]int{"ioredis": 6379, "@redis/client": 6379, "nodemailer": 587, "mysql2": 3306, "mongodb": 27017}

func (c *code) suggestGrants(r *report.Report, hasWorkers bool) {
	if hasWorkers {
		r.Suggest(report.Handler, `instances = "worker"`)
	}
	if uniqueJob.MatchString(c.text) {
		r.Suggest(report.Handler, "kv = { max_keys = 1000000, max_bytes = \"256MiB\" }   # for jobId and deduplication")
	}
	if c.packages["pg"] || c.packages["postgres"] || c.packages["@prisma/client"] {
		r.Suggest("databases.main", `url = "postgres://app@localhost/app"`)
		r.Suggest(report.Handler, `sql = "main"   # connect to postgres://main`)
	}
	var addresses []string
	for name, port := range ports {
		if c.packages[name] {
			addresses = append(addresses, fmt.Sprintf("localhost:%d", port))
		}
	}
	if addresses != nil {
		r.Suggest(report.Handler, fmt.Sprintf(`tcp = { allow = %s, allow_private = ["127.0.0.1/32"] }`, list(addresses)))
	}
	servers := groups(c.find(server))
	if servers != nil {
		r.Suggest(report.Handler, fmt.Sprintf("http = { allow = %s }", list(servers)))
	}
	for names := range slices.Chunk(groups(c.find(variable)), 4) {
		r.Suggest(report.Handler+".config", "# "+strings.Join(names, ", "))
	}
}

func groups(matches []match) (texts []string) {
	for _, m := range matches {
		texts = append(texts, m.group)
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// list returns the names as a sorted TOML array without duplicates.
func list(names []string) string {
	return `["` + strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), `", "`) + `"]`
}
