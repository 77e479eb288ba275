package operating_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// deploy ends when the host serves the module, or says why it does not.
func TestDeploy(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	s.ExpectError("plugin refused")
	if err := os.WriteFile(filepath.Join(s.Dir, "hello.wasm"), hosttest.Puppet(t), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, stderr, status := s.Do("deploy", "hello.wasm"); status != sitetest.ExitUnreachable || !strings.Contains(stderr, "no host is running here") {
		t.Errorf("without a host: status %d, %s", status, stderr)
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
	_, stderr, status := s.Do("deploy", "bad.wasm", "--job", "hello")
	if status != sitetest.ExitNotFine || !strings.Contains(stderr, "the host refuses hello: ") || !strings.Contains(stderr, "keeps serving") {
		t.Errorf("an empty module: status %d, %s", status, stderr)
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

// A module may be larger than all other bodies together.
func TestDeployLargeModule(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[admin]\nlisten = %q\ntoken = 'file:token'\ndeploy = true\n", address))
	s.Write("token", "open sesame")
	s.Start()
	for size, want := range map[int64]string{130 << 20: "large serves ", 256 << 20: "the limit for a module is"} {
		head := binary.AppendUvarint(append(hosttest.Noop(t), 0), uint64(size)) // of a custom section without a name
		s.Write("large.wasm", string(head))
		if err := os.Truncate(filepath.Join(s.Dir, "large.wasm"), int64(len(head))+size); err != nil {
			t.Fatal(err)
		}
		c := s.Command("deploy", "large.wasm", "--host", "http://"+address)
		c.Env = append(c.Env, "GUESTHAND_TOKEN=open sesame")
		if out, err := c.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("a deploy of %d MiB said %q (%v), want %q", size>>20, out, err, want)
		}
	}
}

// A module goes to the disk as it arrives, and leaves nothing there if it breaks off.
func TestDeployBreaksOff(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[admin]\nlisten = 'none'\n")
	s.Start()
	module, sender := io.Pipe()
	client, ended := s.Client(), make(chan error, 1)
	go func() { ended <- client.DeployFrom(t.Context(), "half", module) }()
	if _, err := sender.Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	awaitFiles := func(n int) {
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprint(n, " files among the plug-ins"), func() bool {
			files, err := os.ReadDir(s.Plugin(""))
			return err == nil && len(files) == n
		})
	}
	awaitFiles(1)
	sender.CloseWithError(io.ErrUnexpectedEOF)
	if err := <-ended; err == nil {
		t.Error("DeployFrom() = nil for a module that breaks off")
	}
	awaitFiles(0)
}
