package admin

import (
	"strings"
	"testing"
)

func TestSecretsAsPeopleSaveThem(t *testing.T) {
	for text, ok := range map[string]bool{"\ufeff{\r\n\"A\": \"b\"}\r\n": true, "\xff\xfe{\x00\"\x00A\x00\"\x00:\x00\"\x00b\x00\"\x00}\x00": true, "{\"A\": \"\xe4\"}": false} {
		var got map[string]string
		if err := readSecrets(strings.NewReader(text), &got, "{}"); (err == nil) != ok || (ok && got["A"] != "b") {
			t.Errorf("readSecrets(%q) = %v, %v; want a success: %t", text, got, err, ok)
		}
	}
}
