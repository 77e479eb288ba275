package operating_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
	"github.com/guesthand/guesthand/cmd/guesthand/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// deploy ends when the host serves the module, or says why it does not.
func TestDeploy(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	if err := os.WriteFile(filepath.Join(s.Dir, "hello.wasm"), hosttest.Puppet(t), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, talk, status := s.Do("deploy", "hello.wasm"); status != sitetest.ExitUnreachable || !strings.Contains(talk, "no host is running here") {
		t.Errorf("without a host: status %d, %s", status, talk)
	}
	s.Start()
	for range 2 { // the second time, nothing changes
		if out := s.Must("deploy", "hello.wasm"); !strings.HasPrefix(out, "hello serves "+cli.Short(s.Digest("hello"))) {
			t.Errorf("said %q", out)
		}
	}
	// In a project, it finds the host of the configuration beside it.
	if err := os.Mkdir(filepath.Join(s.Dir, "project"), 0o700); err != nil {
		t.Fatal(err)
	}
	c := s.Command("deploy", "../hello.wasm")
	c.Dir = filepath.Join(s.Dir, "project")
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("in a project: %v, %s", err, out)
	}
	s.Ran(s.SendTo("q", "hello", "0"))
	s.Write("bad.wasm", "\x00asm\x01\x00\x00\x00")
	_, talk, status := s.Do("deploy", "bad.wasm", "--job", "hello")
	if status != sitetest.ExitNotFine || !strings.Contains(talk, "the host refuses hello: ") || !strings.Contains(talk, "keeps serving") {
		t.Errorf("an empty module: status %d, %s", status, talk)
	}
	s.Ran(s.SendTo("q", "hello", "0"))
}

// Over the network, only a host that is configured for it takes modules.
func TestDeployElsewhere(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		deploy bool
		status int
		want   string
	}{
		"allowed": {true, 0, "hello serves "},
		"refused": {false, sitetest.ExitNotFine, "set deploy = true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address := drivertest.FreeAddress(t)
			s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[admin]\nlisten = %q\ntoken = \"file:token\"\ndeploy = %v\n", address, tt.deploy))
			s.Write("token", "open sesame")
			if err := os.WriteFile(filepath.Join(s.Dir, "hello.wasm"), hosttest.Puppet(t), 0o600); err != nil {
				t.Fatal(err)
			}
			s.Start()
			c := s.Command("deploy", "hello.wasm", "--host", "http://"+address)
			c.Env = append(c.Env, "GUESTHAND_TOKEN=open sesame")
			out, _ := c.CombinedOutput() // the status says more than the error
			if c.ProcessState.ExitCode() != tt.status || !strings.Contains(string(out), tt.want) {
				t.Errorf("status %d: %s", c.ProcessState.ExitCode(), out)
			}
		})
	}
}

// A module may be larger than the body of other requests.
func TestDeployLargeModule(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+"[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	const size = 33 << 20
	section := append(binary.AppendUvarint([]byte{0}, size), make([]byte, size)...) // a custom one without a name
	s.Write("large.wasm", string(append(hosttest.Noop(t), section...)))
	s.Start()
	if out := s.Must("deploy", "large.wasm"); !strings.HasPrefix(out, "large serves ") {
		t.Errorf("said %q", out)
	}
}
