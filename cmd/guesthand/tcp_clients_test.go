package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/records"
)

// tcpPassword is not one of the handlers' secrets, so the host has to find it by the protocol.
const tcpPassword = "tcp-Sesame-4711"

func vacantPort(t testing.TB) string {
	listener, port := listenOnLoopback(t)
	listener.Close()
	return fmt.Sprint(port)
}

// daemon runs a server in the site's folder until the test ends, and waits until it listens.
func (s *site) daemon(c *exec.Cmd, port string) {
	s.t.Helper()
	var talk bytes.Buffer
	c.Dir, c.Stdout, c.Stderr = s.dir, &talk, &talk
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		c.Process.Kill() // it may have ended by itself
		if err := c.Wait(); s.t.Failed() {
			s.t.Logf("%s: %v\n%s", c.Path, err, &talk)
		}
	})
	hosttest.Eventually(s.t, patience, c.Path+" listens", func() bool {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil
	})
}

// startMariaDB returns the port of a server with the users app and secure. The second must use TLS.
func (s *site) startMariaDB() string {
	usr, port := filepath.Join(os.Getenv("GUESTHAND_TEST_MARIADB"), "usr"), vacantPort(s.t)
	libraries, _ := filepath.Glob(filepath.Join(usr, "lib", "*-linux-gnu"))
	me, err := user.Current()
	if err != nil || len(libraries) == 0 {
		s.t.Fatalf("no MariaDB in $GUESTHAND_TEST_MARIADB, or no user: %v", err)
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(usr, program), append([]string{"--no-defaults", "--basedir=" + usr,
			"--datadir=" + filepath.Join(s.dir, "mariadb"), "--skip-name-resolve", "--innodb-log-file-size=8M"}, args...)...)
		c.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries[0])
		return c
	}
	if out, err := command("bin/mariadb-install-db", "--force", "--skip-test-db").CombinedOutput(); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	s.write("users.sql", fmt.Sprintf("CREATE USER app IDENTIFIED BY '%s';\n"+
		"CREATE USER secure IDENTIFIED BY '%[1]s' REQUIRE SSL;\n", tcpPassword))
	s.daemon(command("sbin/mariadbd", "--user="+me.Username, "--bind-address=127.0.0.1", "--port="+port, "--socket=socket",
		"--init-file="+s.dir+"/users.sql", "--ssl-cert="+s.dir+"/cert.pem", "--ssl-key="+s.dir+"/key.pem"), port)
	return port
}

func (s *site) startSMTP() string {
	port := vacantPort(s.t)
	c := exec.Command("python3", filepath.Join(hosttest.Root(), "cmd/guesthand/testdata/tcp/smtpd.py"), port, tcpPassword)
	c.Env = append(os.Environ(), "PYTHONPATH="+os.Getenv("GUESTHAND_TEST_AIOSMTPD")+"/usr/lib/python3/dist-packages")
	s.daemon(c, port)
	return port
}

// Unchanged clients of each language use real servers. Their runs can be replayed, and their records have no password.
func TestTCPClients(t *testing.T) {
	for _, needed := range []string{"TCP_NPM", "TCP_PIP", "MARIADB", "AIOSMTPD"} {
		provided(t, "GUESTHAND_TEST_"+needed)
	}
	servers := newSite(t, "")
	servers.certify(1, "localhost")
	mysql, smtp, secure := servers.startMariaDB(), servers.startSMTP(), vacantPort(t)
	_, plain, _ := strings.Cut(redistest.Start(t, "requirepass "+tcpPassword, "tls-port "+secure, "tls-auth-clients no",
		"tls-cert-file "+servers.dir+"/cert.pem", "tls-key-file "+servers.dir+"/key.pem").Addr, ":")
	config := tcpQueue + fmt.Sprintf(`[handlers.clients]
record = { share = 1 }
config = { REDIS_URL = "redis://:%s@localhost:%s" }
tcp.allow = ["localhost:%[2]s", "localhost:%s", "localhost:%s", "localhost:%s"]
tcp.allow_private = ["127.0.0.1"]
tcp.roots = "%s/cert.pem"
`, tcpPassword, plain, secure, mysql, smtp, servers.dir)
	common := map[string]string{"redis": plain, "redis-tls": secure, "mysql": mysql, "mysql-tls": mysql, "smtp": smtp}
	for _, tc := range []struct {
		source, packages string
		ports            map[string]string // by client
		recipients       []string
	}{
		{"go", "", map[string]string{"redis-top": plain, "redis-dial": secure}, []string{"go"}},
		{"clients.js", os.Getenv("GUESTHAND_TEST_TCP_NPM"), map[string]string{"redis-top": plain}, []string{"javascript"}},
		{"clients.py", os.Getenv("GUESTHAND_TEST_TCP_PIP"), map[string]string{"redis-async": secure, "django": smtp},
			[]string{"python", "django"}},
	} {
		t.Run(tc.source, func(t *testing.T) {
			s := newSite(t, config)
			s.tcpHandlers(t, tc.source, tc.packages, "clients")
			host := s.start()
			s.awaitLoaded("clients")
			maps.Copy(tc.ports, common)
			for client, port := range tc.ports {
				if got := s.sendAndWait("clients", client+" "+port+" "+tcpPassword); got != "Grüße" {
					t.Errorf("%s: %s", client, got)
				}
			}
			host.stop()
			if warned := host.find(3, "still running", "must start an instance"); len(warned) > 0 {
				t.Errorf("the host warns: %q", warned)
			}
			s.replaysAlike("clients", len(tc.ports))
			s.recordsHideLogins()
			mails := servers.shell("cat mail/new/*")
			for _, name := range tc.recipients {
				if n := strings.Count(mails, "X-RcptTo: "+name+"@example.com"); n != 1 {
					t.Errorf("%d mails have arrived for %s", n, name)
				}
			}
		})
	}
}

func (s *site) recordsHideLogins() {
	encode := base64.StdEncoding.EncodeToString
	logins := []string{tcpPassword, encode([]byte(tcpPassword)), encode([]byte("\x00app\x00" + tcpPassword)),
		"mysql_native_password"} // follows the hash
	for run, err := range records.Read(filepath.Join(s.dir, "data", "records"), "clients") {
		if err != nil {
			s.t.Fatal(err)
		}
		var written []byte
		for _, call := range run.Calls {
			written = append(written, call.Body...)
		}
		for _, login := range logins {
			if bytes.Contains(written, []byte(login)) || !bytes.Contains(written, []byte("redacted")) {
				s.t.Errorf("the record of %s has %.300q", run.Payload, written)
				break
			}
		}
	}
}
