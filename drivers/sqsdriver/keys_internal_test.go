package sqsdriver

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestKeysInFilesChange(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for name, value := range map[string]string{"ACCESS_KEY_ID": "", "SECRET_ACCESS_KEY": "", "PROFILE": "", "CONFIG_FILE": os.DevNull,
		"SHARED_CREDENTIALS_FILE": file, "EC2_METADATA_DISABLED": "true"} {
		t.Setenv("AWS_"+name, value)
	}
	var signature atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signature.Store(r.Header.Get("Authorization"))
		fmt.Fprint(w, "{}")
	}))
	defer s.Close()
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const profile = "[default]\naws_secret_access_key = s\naws_access_key_id = "
	write(profile + "FIRST")
	d, err := Open(t.Context(), Options{Endpoint: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer d.closeIdle()
	for _, step := range []struct{ text, want string }{{"", "FIRST"}, {profile, "FIRST"}, {profile + "SECOND", "SECOND"}} {
		write(step.text)
		if err := d.Ping(t.Context()); err != nil || !strings.Contains(signature.Load().(string), "="+step.want+"/") {
			t.Errorf("with the file %q, Ping() = %v, signed as %s, want the key %s", step.text, err, signature.Load(), step.want)
		}
	}
}
