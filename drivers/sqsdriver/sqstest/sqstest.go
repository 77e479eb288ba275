// Package sqstest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package has two servers for tests of the SQS driver: an emulator in a process of its own, and a server in
// Go that speaks the real protocol. The second one enforces documented limits that the emulator ignores, and can be
// made to fail.
package sqstest

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// emulatorVariable is the variable with the path of the emulator's cli.js; see .make/brokers.d/fauxqs.
const emulatorVariable = "GUESTHAND_TEST_FAUXQS"

// motoVariable is the variable with the path of moto_server, which then replaces fauxqs; see .make/test-moto.
const motoVariable = "GUESTHAND_TEST_MOTO"

// startWait is how long the emulator may take to start on a busy machine.
const startWait = time.Minute

// Credentials sets the SDK's credentials. The servers here do not check them.
func Credentials() {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "us-east-1",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_CA_BUNDLE": "", // the servers have no TLS, and each new client would parse the machine's certificates
	} {
		_ = os.Setenv(name, value) // fails for malformed names only
	}
}

// Emulator is a process of fauxqs or moto.
type Emulator struct {
	URL string
}

// emulator returns the command for an emulator on a port. It skips the test if none is installed.
func emulator(t testing.TB, port string) *exec.Cmd {
	t.Helper()
	if moto := os.Getenv(motoVariable); moto != "" {
		return exec.Command(moto, "--host", "127.0.0.1", "--port", port)
	}
	cli := os.Getenv(emulatorVariable)
	if cli == "" {
		t.Skipf("%s is not set: no SQS emulator (eval \"$(.make/brokers)\" finds or installs it)", emulatorVariable)
	}
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skipf("no node to run the SQS emulator with: %v", err)
	}
	c := exec.Command(node, cli)
	c.Env = append(os.Environ(), "FAUXQS_PORT="+port, "FAUXQS_HOST=127.0.0.1", "FAUXQS_LOGGER=false")
	return c
}

// StartEmulator runs an emulator until the test ends. It skips the test if no emulator is installed.
func StartEmulator(t testing.TB) *Emulator {
	t.Helper()
	port := servertest.FreePort(t)
	c := emulator(t, strconv.Itoa(port))
	c.Dir = t.TempDir()
	out := &tail{}
	c.Stdout, c.Stderr = out, out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = c.Wait() // it is killed below
		close(ended)
	}()
	t.Cleanup(func() {
		_ = c.Process.Kill()
		<-ended
	})
	e := &Emulator{URL: "http://127.0.0.1:" + strconv.Itoa(port)}
	ctx, cancel := context.WithTimeout(t.Context(), startWait)
	defer cancel()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		if res, err := http.DefaultClient.Do(req); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
			http.DefaultClient.CloseIdleConnections()
			return e
		}
		select {
		case <-ended:
			t.Fatalf("the emulator ended at once: %s", out)
		case <-ctx.Done():
			t.Fatalf("the emulator does not answer: %s", out)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// tail keeps the end of a process's output, for error messages.
type tail struct {
	mu sync.Mutex
	b  []byte
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, b...)
	if len(t.b) > 4<<10 {
		t.b = t.b[len(t.b)-4<<10:]
	}
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.b)
}
