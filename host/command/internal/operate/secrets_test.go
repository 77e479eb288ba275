package operate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretFiles(t *testing.T) {
	const key = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl\n-----END OPENSSH PRIVATE KEY-----\n"
	file := filepath.Join(t.TempDir(), "secret")
	for text, want := range map[string]string{" sesame\r\n": "sesame", key: key, strings.TrimSpace(key): key,
		strings.ReplaceAll(key, "\n", "\r\n") + "\r\n": key, "\x30\x82\x04\xa4": "encode it in Base64", strings.Repeat("x", 9000): "too large"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		input, err := os.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		defer input.Close()
		for _, name := range []string{file, "-"} {
			got, err := secretFlags{files: []string{"KEY=" + name}}.read(input)
			if got["KEY"] != want && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("%.40q in %s gives %q and the error %v, want %q", text, name, got["KEY"], err, want)
			}
		}
	}
	if _, err := (secretFlags{files: []string{"A=-", "B=-"}}).read(strings.NewReader("x")); err == nil {
		t.Error("two secrets from standard input give no error")
	}
}
