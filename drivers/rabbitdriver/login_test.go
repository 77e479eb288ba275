package rabbitdriver_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
)

// The password is in the URL here. The tests of the command change one that has a key of its own.
func TestLoginChanges(t *testing.T) {
	t.Parallel()
	n := rabbittest.Start(t, rabbittest.Options{})
	address := n.URL[strings.LastIndex(n.URL, "127.0.0.1"):]
	settings := func(word string) drivers.Settings {
		return drivers.Settings{"url": "amqp://guest:" + word + "@" + address}
	}
	queuetest.Rotation{Kind: &rabbitdriver.Kind, Old: settings("guest"), New: settings("second"), Change: func() {
		for _, args := range [][]string{{"change_password", "guest", "second"}, {"close_all_connections", "a new password"}} {
			if err := n.Ctl(t.Context(), args...); err != nil {
				t.Fatal(err)
			}
		}
	}, Refusal: "username or password not allowed"}.Run(t)
}

// Only the handshake matters, so the server is not a broker.
func TestClientCertificate(t *testing.T) {
	t.Parallel()
	cert, key := servertest.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	clients := x509.NewCertPool()
	clients.AddCert(pair.Leaf)
	l, err := tls.Listen("tcp", "127.0.0.1:0",
		&tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: clients, ClientAuth: tls.RequireAndVerifyClientCert})
	if err != nil {
		t.Fatal(err)
	}
	var greeted atomic.Bool
	var serving sync.WaitGroup
	defer serving.Wait()
	defer l.Close()
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			if _, err := c.Read(make([]byte, 8)); err == nil {
				greeted.Store(true)
			}
			c.Close()
		}
	})
	url := "amqps://" + l.Addr().String()
	for _, tt := range []struct {
		settings drivers.Settings
		want     bool
	}{
		{drivers.Settings{"url": url, "ca": cert}, false},
		{drivers.Settings{"url": url, "cert": cert, "key": key}, false},
		{drivers.Settings{"url": url, "ca": cert, "cert": cert, "key": key}, true},
		{drivers.Settings{"url": url + "?cacertfile=" + cert + "&certfile=" + cert + "&keyfile=" + key}, true},
	} {
		_, err := rabbitdriver.Kind.Open(t.Context(), tt.settings, drivers.OpenOptions{})
		if got := greeted.Swap(false); got != tt.want {
			t.Errorf("with %v, the handshake works: %v, want %v (%v)", tt.settings, got, tt.want, err)
		}
	}
	for want, settings := range map[string]drivers.Settings{
		"amqps://": {"url": url + ",amqp://b.example", "ca": cert}, "add key": {"url": url, "cert": cert},
	} {
		if _, err := rabbitdriver.Kind.Check(settings); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Check(%v) = %v, want %q", settings, err, want)
		}
	}
}
