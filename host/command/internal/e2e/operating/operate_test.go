package operating_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// runs --follow prints each run once, until it is interrupted.
func TestRunsFollow(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = { max_attempts = 2, base = \"10ms\" }\n[admin]\nlisten = \"none\"\n")
	s.Puppet("puppet")
	s.Start()
	want := map[string]int{s.SendTo("q", "puppet", "0"): 1}
	hosttest.Eventually(t, sitetest.Patience, "a run", func() bool { return len(s.Runs()) == 1 })
	c := s.Command("runs", "--follow", "--json")
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	rows := make(chan ledger.Row)
	go func() {
		defer close(rows)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var r ledger.Row
			if json.Unmarshal(lines.Bytes(), &r) == nil {
				rows <- r
			}
		}
	}()
	next := func() ledger.Row {
		t.Helper()
		select {
		case r := <-rows:
			return r
		case <-time.After(sitetest.Patience):
			t.Fatal("no further run is shown")
			return ledger.Row{}
		}
	}
	got := map[string]int{next().ID: 1} // the run from before
	want[s.SendTo("q", "puppet", "1|0")] = 2
	want[s.SendTo("q", "puppet", "12")] = 1
	for range 3 {
		got[next().ID]++
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
	const many = 5000 // more than one answer can hold
	s.Must("send", "q", "puppet", "--payload", "0", "--count", fmt.Sprint(many))
	for burst := map[string]bool{}; len(burst) < many; {
		id := next().ID
		if burst[id] {
			t.Fatalf("%s is shown twice", id)
		}
		burst[id] = true
	}
	if err := c.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if r, more := <-rows; more {
		t.Errorf("a run twice: %+v", r)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("after an interrupt: %v", err)
	}
}

// The API works over TLS and refuses plain HTTP. A renewed certificate is used without a restart.
func TestAdminTLS(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = {}\n"+
		"[admin]\nlisten = %q\ncert = \"cert.pem\"\nkey = \"key.pem\"\n", address))
	if _, stderr, status := s.Do("run"); status != sitetest.ExitConfig || !strings.Contains(stderr, "cert.pem") {
		t.Errorf("run without the files: status %d, %s", status, stderr)
	}
	s.Certify(1)
	p := s.Start()
	trusting := s.Command("--host", "https://"+address, "queues")
	trusting.Env = append(trusting.Env, "SSL_CERT_FILE="+filepath.Join(s.Dir, "cert.pem"))
	if out, err := trusting.CombinedOutput(); err != nil || !strings.Contains(string(out), "embedded") {
		t.Errorf("%v: %s", err, out)
	}
	if _, _, status := s.Do("--host", "http://"+address, "queues"); status == 0 {
		t.Error("plain HTTP is answered")
	}
	serial := func() int64 {
		c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}) // the test only compares its serial number
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	if n := serial(); n != 1 {
		t.Errorf("certificate %d", n)
	}
	s.Certify(2)
	later := time.Now().Add(time.Minute) // some file systems store only whole seconds
	for _, name := range []string{"cert.pem", "key.pem"} {
		if err := os.Chtimes(filepath.Join(s.Dir, name), later, later); err != nil {
			t.Fatal(err)
		}
	}
	hosttest.Eventually(t, sitetest.Patience, "the new certificate", func() bool { return serial() == 2 })

	s.Write("cert.pem", "half a fi")
	hosttest.Eventually(t, sitetest.Patience, "a warning", func() bool {
		if n := serial(); n != 2 {
			t.Errorf("certificate %d after a broken one", n)
		}
		return p.Count("could not load the new certificate") == 1
	})
}
