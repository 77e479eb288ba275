package deploys

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestARollbackNamesItsVersionAsNumberOrText(t *testing.T) {
	for body, want := range map[string]VersionName{`{"version":7}`: "7", `{"version":"v2.1"}`: "v2.1", `{"version":null}`: ""} {
		var req RollbackRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil || req.Version != want {
			t.Errorf("%s gave the version %q, %v, want %q", body, req.Version, err, want)
		}
	}
	if err := json.Unmarshal([]byte(`{"version":true}`), new(RollbackRequest)); err == nil {
		t.Error("a version that is true gave no error")
	}
}

func TestSecretsAsPeopleSaveThem(t *testing.T) {
	for text, ok := range map[string]bool{"\ufeff{\r\n\"A\": \"b\"}\r\n": true, "\xff\xfe{\x00\"\x00A\x00\"\x00:\x00\"\x00b\x00\"\x00}\x00": true, "{\"A\": \"\xe4\"}": false} {
		var got map[string]string
		if err := readSecrets(strings.NewReader(text), &got, "{}"); (err == nil) != ok || (ok && got["A"] != "b") {
			t.Errorf("readSecrets(%q) = %v, %v; want a success: %t", text, got, err, ok)
		}
	}
}
