package pgtest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Pooler is the environment variable that names a pgbouncer. `make test` sets it.
const Pooler = "GUESTHAND_TEST_PGBOUNCER"

// Pooled runs a pgbouncer for s until the test ends, and returns its URL for the superuser. mode is "session" or
// "transaction". The test is skipped if pgbouncer is not installed.
func Pooled(t testing.TB, s *Server, mode string) string {
	t.Helper()
	return PooledWith(t, s, "pool_mode = "+mode, "default_pool_size = 20")
}

// PooledWith is Pooled with lines for the section [pgbouncer], such as "pool_mode = session".
func PooledWith(t testing.TB, s *Server, settings ...string) string {
	t.Helper()
	binary := os.Getenv(Pooler)
	if binary == "" {
		var err error
		if binary, err = exec.LookPath("pgbouncer"); err != nil {
			t.Skipf("no pgbouncer in $%s or PATH; `make test` unpacks Debian's", Pooler)
		}
	}
	dir, err := os.MkdirTemp("", "pgtest-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	_, serverPort, err := net.SplitHostPort(s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	port := servertest.FreePort(t)
	// With auth_type any, every client connects to the server as the user named here.
	text := fmt.Sprintf("[databases]\n%s = user=postgres host=127.0.0.1 port=%s\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %d\nunix_socket_dir =\nauth_type = any\n"+
		"%s\n", s.database, serverPort, port, strings.Join(settings, "\n"))
	file := filepath.Join(dir, "pgbouncer.ini")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := own(dir); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, file)
	asOther(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it was killed
	})
	url := strings.Replace(s.URL, s.Addr, fmt.Sprintf("127.0.0.1:%d", port), 1)
	for end := time.Now().Add(upWait); ; time.Sleep(10 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		conn, err := pgx.Connect(ctx, url)
		if err == nil {
			_ = conn.Close(ctx)
		}
		cancel()
		if err == nil {
			return url
		}
		if time.Now().After(end) {
			t.Fatalf("pgbouncer does not answer: %v", err)
		}
	}
}
