package connect_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

func TestTLSFiles(t *testing.T) {
	cert, key := servertest.Certificate(t)
	text, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, text, want string }{
		{"half written", string(text[:len(text)/2]), "has no certificates"},
		{"saved on Windows", "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n"), "<nil>"},
	} {
		if err := os.WriteFile(cert, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := connect.TLSFiles{CA: cert, Cert: cert, Key: key}.Apply(new(tls.Config))
		if !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: Apply() = %v, want %s", tt.name, err, tt.want)
		}
	}
}
