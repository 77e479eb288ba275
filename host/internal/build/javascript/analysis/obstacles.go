package analysis

import (
	"regexp"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build/report"
)

const useSchedule = "add a schedule to the configuration (docs/schedules.md)"

// obstacles lists what an application may do but a handler cannot. In what, $1 stands for the pattern's group.
var obstacles = []struct{ pattern, what, remedy string }{
	{`\.((?:upsert|remove|get)JobSchedulers?|getRepeatableJobs|removeRepeatable\w*)\(`, "BullMQ's $1 is refused", useSchedule},
	{`\brepeat: \{`, "BullMQ's option repeat is refused", useSchedule},
	{`\blifo: !0`, "BullMQ's option lifo is refused", "use priorities"},
	{`\bdeduplication: \{[^;]{0,200}?\b(extend|replace|keepLastIfActive): !0`, "BullMQ's option deduplication.$1 is refused",
		"set debounce for the handler (docs/merging.md)"},
	{`(FlowProducer)\d*\)?\(|\.(moveToWaitingChildren|getChildrenValues)\(`, "BullMQ's flows are refused: $1",
		"let each job add the next one"},
	{`(QueueEvents)(?:Listener)?\d*\)?\(|\.(waitUntilFinished)\(`, "BullMQ's $1 is refused", "listen to the Worker, or use the host's events"},
	{`[qQ]ueue\d*\.(getJobs?|getJobCounts|get(?:Active|Waiting|Delayed|Failed|Completed)\w*|clean|obliterate|drain|remove|pause)\(`,
		"reading or changing a queue is refused", "use the host's API (docs/api.md)"},
	{`\blimiter: \{`, "a Worker's limiter has no effect", "set limits for the handler (docs/limits.md)"},
	{`\bnew (?:[\w$]+\.)?Worker\d*\([^,]+,\s*(?:["\x60]|new URL|[\w$.]*(?:[pP]ath|File\b))`, "a processor in its own process is refused",
		"import its file, and pass its function"},
	{`\bimport_schedule\d*\.(Cron|Interval)\)`, "@$1 runs in every instance", useSchedule},
	{`\.listen\(`, "a server gets no requests", "keep it in Node if you need it; the host has health checks and metrics"},
	{`\bimport_(?:node_)?(child_process|cluster|dgram|http2|vm|worker_threads)\d*\.`, "a handler lacks most of $1",
		"move that work into a service or another job (docs/packages.md)"},
	{`(?:join|resolve)\)?\(\s*"/",|, "file:///handler\.js"\)`, "the module has no files beside the script",
		"import the file, or grant its folder"},
	{`\b(?:__require|import)\([\w$\x60]`, "a module with a computed name is not found", "import it by a fixed name"},
}

// reportObstacles adds each obstacle to the report, once for each file that has it.
func (c *code) reportObstacles(r *report.Report) {
	for _, o := range obstacles {
		seen := map[[2]string]bool{}
		for _, m := range c.find(regexp.MustCompile(o.pattern)) {
			what := strings.ReplaceAll(o.what, "$1", m.group)
			if key := [2]string{m.file, what}; !seen[key] {
				seen[key] = true
				r.AddObstacle(report.Obstacle{What: what, Remedy: o.remedy, Where: m.String()})
			}
		}
	}
}
