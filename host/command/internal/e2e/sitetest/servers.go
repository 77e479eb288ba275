package sitetest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Certify writes a certificate for 127.0.0.1, and its key.
func (s *Site) Certify(serial int64, names ...string) {
	s.T.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		s.T.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: "guesthand test"}, IsCA: true,
		DNSNames: names, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		s.T.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		s.T.Fatal(err)
	}
	s.Write("cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	s.Write("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})))
}

// TCPPassword is not one of the handlers' secrets, so the host has to find it by the protocol.
const TCPPassword = "tcp-Sesame-4711"

func VacantPort(t testing.TB) string {
	listener, port := ListenOnLoopback(t)
	listener.Close()
	return fmt.Sprint(port)
}

// daemon runs a server in the site's folder until the test ends, and waits until it listens.
func (s *Site) daemon(c *exec.Cmd, port string) {
	s.T.Helper()
	var output bytes.Buffer
	c.Dir, c.Stdout, c.Stderr = s.Dir, &output, &output
	if err := c.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() {
		c.Process.Kill() // it may have ended by itself
		if err := c.Wait(); s.T.Failed() {
			s.T.Logf("%s: %v\n%s", c.Path, err, &output)
		}
	})
	hosttest.Eventually(s.T, Patience, c.Path+" listens", func() bool {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil
	})
}

// StartMariaDB returns the port of a server with the users app and secure. The second must use TLS.
func (s *Site) StartMariaDB() string {
	usr, port := filepath.Join(os.Getenv("GUESTHAND_TEST_MARIADB"), "usr"), VacantPort(s.T)
	libraries, _ := filepath.Glob(filepath.Join(usr, "lib", "*-linux-gnu"))
	me, err := user.Current()
	if err != nil || len(libraries) == 0 {
		s.T.Fatalf("no MariaDB in $GUESTHAND_TEST_MARIADB, or no user: %v", err)
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(usr, program), append([]string{"--no-defaults", "--basedir=" + usr,
			"--datadir=" + filepath.Join(s.Dir, "mariadb"), "--skip-name-resolve", "--innodb-log-file-size=8M"}, args...)...)
		c.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraries[0])
		return c
	}
	if out, err := command("bin/mariadb-install-db", "--force", "--skip-test-db").CombinedOutput(); err != nil {
		s.T.Fatalf("%v\n%s", err, out)
	}
	s.Write("users.sql", fmt.Sprintf("CREATE USER app IDENTIFIED BY '%s';\n"+
		"CREATE USER secure IDENTIFIED BY '%[1]s' REQUIRE SSL;\n", TCPPassword))
	s.daemon(command("sbin/mariadbd", "--user="+me.Username, "--bind-address=127.0.0.1", "--port="+port, "--socket=socket",
		"--init-file="+s.Dir+"/users.sql", "--ssl-cert="+s.Dir+"/cert.pem", "--ssl-key="+s.Dir+"/key.pem"), port)
	return port
}

// StartSMTP returns the port of a mail server. After Certify, it requires STARTTLS.
func (s *Site) StartSMTP() string {
	port := VacantPort(s.T)
	c := exec.Command("python3", filepath.Join(hosttest.Root(), "host/command/internal/e2e/testdata/tcp/smtpd.py"), port, TCPPassword)
	c.Env = append(os.Environ(), "PYTHONPATH="+os.Getenv("GUESTHAND_TEST_AIOSMTPD")+"/usr/lib/python3/dist-packages")
	s.daemon(c, port)
	return port
}
