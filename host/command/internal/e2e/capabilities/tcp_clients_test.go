package capabilities_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/config/records"
)

// Unchanged clients of each language use real servers. Their runs can be replayed, and their records have no password.
func TestTCPClients(t *testing.T) {
	for _, needed := range []string{"TCP_NPM", "TCP_PIP", "MARIADB", "AIOSMTPD"} {
		sitetest.Provided(t, "GUESTHAND_TEST_"+needed)
	}
	servers := sitetest.New(t, "")
	servers.Certify(1, "localhost")
	mysql, smtp, secure := servers.StartMariaDB(), servers.StartSMTP(), sitetest.VacantPort(t)
	_, plain, _ := strings.Cut(redistest.Start(t, "requirepass "+sitetest.TCPPassword, "tls-port "+secure, "tls-auth-clients no",
		"tls-cert-file "+servers.Dir+"/cert.pem", "tls-key-file "+servers.Dir+"/key.pem").Addr, ":")
	config := sitetest.TCPQueue + fmt.Sprintf(`[handlers.clients]
record = { share = 1 }
config = { REDIS_URL = "redis://:%s@localhost:%s" }
tcp.allow = ["localhost:%[2]s", "localhost:%s", "localhost:%s", "localhost:%s"]
tcp.allow_private = ["127.0.0.1"]
tcp.roots = "%s/cert.pem"
`, sitetest.TCPPassword, plain, secure, mysql, smtp, servers.Dir)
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
			s := sitetest.New(t, config)
			s.TCPHandlers(t, tc.source, tc.packages, "clients")
			host := s.Start()
			s.AwaitLoaded("clients")
			maps.Copy(tc.ports, common)
			for client, port := range tc.ports {
				if got := s.SendAndWait("clients", client+" "+port+" "+sitetest.TCPPassword); got != "Grüße" {
					t.Errorf("%s: %s", client, got)
				}
			}
			host.Stop()
			if warned := host.Find(3, "still running", "must start an instance"); len(warned) > 0 {
				t.Errorf("the host warns: %q", warned)
			}
			s.ReplaysAlike("clients", len(tc.ports))
			recordsHideLogins(s)
			mails := servers.Shell("cat mail/new/*")
			for _, name := range tc.recipients {
				if n := strings.Count(mails, "X-RcptTo: "+name+"@example.com"); n != 1 {
					t.Errorf("%d mails have arrived for %s", n, name)
				}
			}
		})
	}
}

func recordsHideLogins(s *sitetest.Site) {
	encode := base64.StdEncoding.EncodeToString
	logins := []string{sitetest.TCPPassword, encode([]byte(sitetest.TCPPassword)), encode([]byte("\x00app\x00" + sitetest.TCPPassword)),
		"mysql_native_password"} // follows the hash
	for run, err := range records.Read(filepath.Join(s.Dir, "data", "records"), "clients") {
		if err != nil {
			s.T.Fatal(err)
		}
		var written []byte
		for _, call := range run.Calls {
			written = append(written, call.Body...)
		}
		for _, login := range logins {
			if bytes.Contains(written, []byte(login)) || !bytes.Contains(written, []byte("redacted")) {
				s.T.Errorf("the record of %s has %.300q", run.Payload, written)
				break
			}
		}
	}
}
