package native_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// answers are those of the services, by path. Each other request gets its own body back.
var answers = map[string]string{
	"/chat/completions": `{"id": "1", "choices": [{"index": 0, "finish_reason": "stop",
		"message": {"role": "assistant", "content": "{\"name\": \"Assam\", \"cups\": \"2\"}"}}]}`,
	"/v1/messages":                 `{"id": "1", "type": "message", "role": "assistant", "content": [{"type": "text", "text": "Hello"}]}`,
	"/token":                       `{"access_token": "test", "expires_in": 3600}`,
	"/upload/storage/v1/b/b/o":     `{"name": "a", "size": "9", "crc32c": "4waSgw==", "md5Hash": "JfnnlDI7RTiF9RgfG2JNCw=="}`,
	"/download/storage/v1/b/b/o/a": "123456789",
}

const makeKey = `from cryptography.hazmat.primitives import serialization as s
from cryptography.hazmat.primitives.asymmetric import rsa
print("key =", rsa.generate_private_key(65537, 2048).private_bytes(s.Encoding.PEM, s.PrivateFormat.PKCS8, s.NoEncryption()))`

// fromMake returns a folder that only a long run has.
func fromMake(t *testing.T, variable string) string {
	if os.Getenv(variable) == "" {
		t.Skip("takes minutes: make test-native")
	}
	return os.Getenv(variable)
}

// What pip installs today gives the same results in a handler as in CPython.
func TestNewestPackages(t *testing.T) {
	environment := fromMake(t, "GUESTHAND_TEST_NEWEST")
	services := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Method == http.MethodConnect {
			http.Error(w, "only for the test's own services", http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, cmp.Or(answers[r.URL.Path], string(body), "{}"))
	}))
	defer services.Close()
	for _, name := range []string{"models", "mail", "bucket", "letter", "shop"} {
		t.Run(name, func(t *testing.T) {
			s, database := sitetest.NewDatabaseSite(t, "SELECT",
				fmt.Sprintf("[handlers.%s]\nsql = 'main'\nconfig.URL = %q\n", name, services.URL)+patient+sitetest.Allowing(services))
			project(s, "newest", environment)
			s.Write("pem.py", cpython(s, makeKey))
			want := cpython(s, fmt.Sprintf("import %s as h; print(h.handle(None))", name),
				"URL="+services.URL, "DATABASE_URL="+database.URL,
				"https_proxy="+services.URL, "http_proxy="+services.URL, "no_proxy=127.0.0.1") // so it stays on loopback
			t.Log(s.Must("build", name+".py", "--no-start"))
			wantSame(t, invoke(t, s, name+".wasm"), want)
			wantImage(t, s, name+".wasm")
		})
	}
}

// invoke returns the result of a run that must succeed.
func invoke(t *testing.T, s *sitetest.Site, args ...string) string {
	t.Helper()
	out, stderr, status := s.Do(append([]string{"invoke", "--json"}, args...)...)
	if status != 0 {
		t.Fatalf("invoke %s: status %d\n%s%s", args, status, stderr, out)
	}
	return sitetest.Lines[sitetest.Invocation](t, out)[0].Result
}
