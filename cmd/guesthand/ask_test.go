package main

import (
	"io"
	"net"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
	"github.com/guesthand/guesthand/cmd/guesthand/internal/operate"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/ledger"
)

// ask runs a command that only reads, and returns its JSON. Tests ask again and again while they wait, and a process
// for each question would starve the host that they wait for. So the command runs in this process if the site's host
// answers. Otherwise it gets a process, which opens the brokers itself or says what is wrong.
func (s *site) ask(command func(*cli.Globals) *cobra.Command, args ...string) string {
	s.t.Helper()
	g := &cli.Globals{JSON: true}
	c := command(g)
	if conn, err := net.Dial("unix", cli.SocketPath(filepath.Join(s.dir, "data"))); err == nil {
		conn.Close()
		g.Service = s.client()
		var out strings.Builder
		c.SetArgs(append([]string{}, args...)) // nil would mean the arguments of the test binary
		c.SetOut(&out)
		c.SetErr(io.Discard)
		if c.ExecuteContext(s.t.Context()) == nil {
			return out.String()
		}
	}
	return s.must(append([]string{c.Name(), "--json"}, args...)...)
}

func (s *site) runs(args ...string) []ledger.Row {
	s.t.Helper()
	return lines[ledger.Row](s.t, s.ask(operate.NewRuns, args...))
}

func (s *site) dead(queue string) []drivers.DeadLetter {
	s.t.Helper()
	return lines[drivers.DeadLetter](s.t, s.ask(operate.NewDead, "list", queue))
}

func (s *site) queue(name string) host.QueueStatus {
	s.t.Helper()
	for _, q := range lines[host.QueueStatus](s.t, s.ask(operate.NewQueues)) {
		if q.Queue == name {
			return q
		}
	}
	s.t.Fatalf("no queue %s", name)
	return host.QueueStatus{}
}

// drained reports whether a queue is empty and the site's host has recorded all its runs. The broker forgets a message before the
// host records its end.
func (s *site) drained(name string) bool {
	s.t.Helper()
	q := s.queue(name)
	return q.Error == "" && q.Depth == 0 && q.Here == 0
}
