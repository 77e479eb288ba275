package admin

import (
	"encoding/json"
	"testing"
)

func TestARollbackNamesItsVersionAsNumberOrText(t *testing.T) {
	for body, want := range map[string]versionName{`{"version":7}`: "7", `{"version":"v2.1"}`: "v2.1", `{"version":null}`: ""} {
		var req rollbackRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil || req.Version != want {
			t.Errorf("%s gave the version %q, %v, want %q", body, req.Version, err, want)
		}
	}
	if err := json.Unmarshal([]byte(`{"version":true}`), new(rollbackRequest)); err == nil {
		t.Error("a version that is true gave no error")
	}
}
