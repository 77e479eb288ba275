package sitetest

import (
	"io"
	"net"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Ask runs a command that only reads, and returns its JSON. Tests ask again and again while they wait, and a process
// for each question would starve the host that they wait for. So the command runs in this process if the site's host
// answers. Otherwise it gets a process, which opens the brokers itself or says what is wrong.
func (s *Site) Ask(command func(*cli.Globals) *cobra.Command, args ...string) string {
	s.T.Helper()
	g := &cli.Globals{JSON: true}
	c := command(g)
	if conn, err := net.Dial("unix", cli.SocketPath(filepath.Join(s.Dir, "data"))); err == nil {
		conn.Close()
		g.Service = s.Client()
		var out strings.Builder
		c.SetArgs(append([]string{}, args...)) // nil would mean the arguments of the test binary
		c.SetOut(&out)
		c.SetErr(io.Discard)
		if c.ExecuteContext(s.T.Context()) == nil {
			return out.String()
		}
	}
	return s.Must(append([]string{c.Name(), "--json"}, args...)...)
}

func (s *Site) Runs(args ...string) []ledger.Row {
	s.T.Helper()
	return Lines[ledger.Row](s.T, s.Ask(operate.NewRuns, args...))
}

func (s *Site) Dead(queue string) []drivers.DeadLetter {
	s.T.Helper()
	return Lines[drivers.DeadLetter](s.T, s.Ask(operate.NewDead, "list", queue))
}

func (s *Site) Queue(name string) host.QueueStatus {
	s.T.Helper()
	for _, q := range Lines[host.QueueStatus](s.T, s.Ask(operate.NewQueues)) {
		if q.Queue == name {
			return q
		}
	}
	s.T.Fatalf("no queue %s", name)
	return host.QueueStatus{}
}

// Drained reports whether a queue is empty and the site's host has recorded all its runs. The broker forgets a message before the
// host records its end.
func (s *Site) Drained(name string) bool {
	s.T.Helper()
	q := s.Queue(name)
	return q.Error == "" && q.Depth == 0 && q.Here == 0
}
