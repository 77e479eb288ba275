package compat_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// commandCase is a command line, without --json, and the exit status that the release gives it. ADDRESS stands for
// the host's address.
type commandCase struct {
	line   string
	status int
}

// lookingCommands change nothing.
var lookingCommands = []commandCase{
	{"version", 0}, {"help", 0}, {"dead", 0}, {"cluster", 0}, {"completion", 0},
	{"completion bash", 0}, {"completion fish", 0}, {"completion powershell", 0}, {"completion zsh", 0},
	{"check", 0}, {"status", 1}, {"hosts", 0}, {"schedules", 0}, {"queues", 0}, {"queues --host http://ADDRESS", 0},
	{"runs", 0}, {"runs --id dead-0", 0}, {"runs --waiting", 0}, {"runs --unfinished", 0},
	{"runs --id put --wait", 0}, {"runs --id dead-0 --wait", 1},
	{"dead list work", 0}, {"dead list --by-cause", 0}, {"dead show work dead-0", 0}, {"dead show work none", 1},
	{"messages work", 0}, {"messages work --delayed", 0}, {"logs", 0}, {"logs probe --id call", 0}, {"usage --by job", 0},
	{"versions probe", 0}, {"canary probe", 1}, {"schema", 0}, {"schema --sidecar", 0},
	{"record probe", 0}, {"record none", 2}, {"replay call", 0}, {"replay dead-0", 1}, {"replay none", 2},
	{"compare ping.wasm --job probe", 1}, {"compare ping.wasm --job none", 2},
	{"inspect plugins/probe.wasm", 0}, {"inspect ping.wasm", 0}, {"inspect config.toml", 1},
	{"invoke plugins/probe.wasm --header X-Do=forward", 0}, {"invoke plugins/probe.wasm --header X-Do=die", 1},
	{"invoke config.toml", 2},
	{"none", 2}, {"queues --none", 2}, {"send work", 2}, {"send none probe", 2}, {"migrate", 2}, {"cluster status", 2},
	{"check -c wrong.toml", 2}, {"run -c wrong.toml", 78}, {"run -c none.toml", 78},
	{"run", 3}, // a host has the data directory already
}

// changingCommands run once, in this order.
var changingCommands = []commandCase{
	{"send work probe --key k", 0}, {"send work probe --key k", 0}, {"send work probe --count 2 --delay 1h", 0},
	{"send work probe --wait", 0}, {"send work probe --header X-Do=die --wait", 1},
	{"pause work/steps --for 1h", 0}, {"resume work/steps", 0}, {"pause held --here", 0}, {"resume held --here", 0},
	{"promote work postponed", 0}, {"promote work none", 1}, {"cancel work unwanted", 0}, {"cancel work put", 1},
	{"signal work go-await --payload yes", 0}, {"schedules run yearly", 0}, {"schedules run none", 1},
	{"schedules set sync --every 24h --queue work --job probe", 0}, {"schedules pause sync", 0}, {"schedules show sync", 0},
	{"schedules resume sync", 0}, {"schedules remove sync", 0}, {"schedules show sync", 1},
	{"signals work", 0}, {"values probe", 0}, {"values probe expiring", 0}, {"values probe once --delete", 0}, {"values probe once", 1},
	{"resend dead-2", 0}, {"resend none", 1}, {"acknowledge 0123456789", 1}, {"dead save work dead-3 saved", 0},
	{"dead replay work dead-0", 0}, {"dead drop work dead-1", 0}, {"dead drop work --all", 0},
	{"deploy ping.wasm", 0}, {"reload", 0}, {"init other", 0},
	{"deploy a.wasm --job ping", 0}, {"rollback ping", 0}, {"versions ping", 0}, {"secrets ping --delete KEY", 1}, {"remove ping", 0},
	{"new greet --lang typescript", 0}, {"new greet --lang typescript", 2},
	{"build greet/handler.ts -o greet/greet.wasm", 0}, {"build config.toml", 2},
	{"test greet/greet.wasm", 0}, {"dev greet --once", 0},
	{"settings probe", 2}, {"settings probe -c project.toml", 0},
	{"profile plugins/probe.wasm", 0}, {"sdk shop", 0},
	{"cohorts open held", 0}, {"cohorts", 0}, {"cohorts members COHORT", 0}, {"cohorts seal COHORT", 0}, {"cohorts cancel COHORT", 0},
	{"cohorts delete none", 1},
	{"bench --broker memory --count 200 --rate 100 --for 200ms", 0},
}

// postgresCommands run on an empty database, in this order.
var postgresCommands = []commandCase{
	{"migrate -c postgres.toml --print", 0}, {"migrate -c postgres.toml", 0}, {"migrate -c postgres.toml", 0},
}

// hostlessCommands run after the host has stopped.
var hostlessCommands = []commandCase{
	{"queues", 0}, {"runs", 0}, {"send work probe", 0}, {"check", 0}, {"status", 1}, {"queues --host http://ADDRESS", 3},
}

// commandsNotRun says why the test leaves out a command of the release. TestFlags and TestJSONNames still cover it.
var commandsNotRun = map[string]string{
	"cluster import":  "it needs three hosts that are their own broker",
	"cluster replace": "it needs three hosts that are their own broker",
}

// The commands of the release end with the same exit statuses in the tree, and --json has the same fields.
func TestCommands(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	cohorts := map[*host]string{} // each has a member that waits
	for _, h := range p.hosts {
		cohorts[h] = decode[struct{ ID string }](t, h.post(t, "/v1/cohorts", `{"queue":"work"}`)).ID
		h.post(t, "/v1/cohorts/"+cohorts[h]+"/messages", `{"messages":[{"job":"probe","not_before":"2199-01-01T00:00:00Z"}]}`)
		check(t, os.Mkdir(filepath.Join(h.dir, "shop"), 0o700))
		writeFile(t, filepath.Join(h.dir, "shop", "go.mod"), "module shop\n\ngo 1.24\n")
		writeFile(t, filepath.Join(h.dir, "ping.wasm"), ping(t))
		writeFile(t, filepath.Join(h.dir, "a.wasm"), lettered(t, "A"))
		writeFile(t, filepath.Join(h.dir, "wrong.toml"), "no_such_key = 1\n")
	}
	compare := func(t *testing.T, c commandCase, repeat bool) {
		t.Helper()
		p.compare(t, question{name: "guesthand " + c.line, status: c.status, repeat: repeat, facts: shapeOf,
			ask: func(h *host) output {
				line := strings.NewReplacer("ADDRESS", p.addresses[h], "COHORT", cohorts[h]).Replace(c.line)
				return h.run(t, h.dir, strings.Fields(line+" --json")...)
			}})
	}
	for _, c := range lookingCommands {
		compare(t, c, true)
	}
	for _, c := range changingCommands {
		compare(t, c, false)
	}
	t.Run("postgres", func(t *testing.T) {
		for _, h := range p.hosts {
			writeFile(t, filepath.Join(h.dir, "postgres.toml"),
				"plugins = \"plugins\"\n"+startBroker(t, "postgres")+"[queues.work]\nbroker = \"main\"\n")
		}
		for _, c := range postgresCommands {
			compare(t, c, false)
		}
	})
	for _, h := range p.hosts {
		h.post(t, "/v1/queues/work/messages/hang/cancel", "") // or the host would wait for it
		h.stop(t)
	}
	for _, c := range hostlessCommands {
		compare(t, c, false)
	}
}

// A new command of a release needs a case in this file.
func TestEveryCommandIsRun(t *testing.T) {
	t.Parallel()
	cases := slices.Concat(lookingCommands, changingCommands, postgresCommands, hostlessCommands, planCommands)
	for _, name := range slices.Sorted(maps.Keys(releasedCommands(t))) {
		run := slices.ContainsFunc(cases, func(c commandCase) bool { return strings.HasPrefix(c.line+" ", name+" ") })
		if name != "" && !run && commandsNotRun[name] == "" {
			t.Errorf("no case runs guesthand %s; add one, or give the reason in commandsNotRun", name)
		}
	}
}
