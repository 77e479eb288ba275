package crash

import (
	"strings"
	"testing"
)

func TestSite(t *testing.T) {
	for calls, want := range map[string]string{
		"wasip1::random_get getrandom::fill uuid::new_v4 std::sync::call handler::prepare handler::guesthand::start _initialize": "handler::prepare through getrandom (getrandom::fill)",
		"std::time::Instant::now handler::prepare _initialize":                                                                   "handler::prepare",
		"getrandom::fill job::prepare _initialize":                                                                               "job (job::prepare) through getrandom (getrandom::fill)",
		"__wasi_random_get prepare _initialize":                                                                                  "prepare",
		"_initialize":                                                                                                            "code that the host cannot name",
	} {
		if got := (Trap{calls: strings.ReplaceAll("wasi_snapshot_preview1.random_get "+calls, " ", "\n")}).Site().String(); got != want {
			t.Errorf("Site() of %q = %q, want %q", calls, got, want)
		}
	}
}
