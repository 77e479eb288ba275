package crash

import (
	"errors"
	"strings"
	"testing"
)

func TestOwnCall(t *testing.T) {
	for stack, want := range map[string]string{
		"memcmp core::slice::sort serde_json::de handler::guesthand::fetch handler::price handler::on_message handle": "handler::price",
		"regex::find shop::total shop::main std::rt::lang_start __main_void _start":                                   "shop::total",
		"dlmalloc malloc alloc::vec::grow shop::total guesthand::sdk::run handle handle.command_export":               "shop::total",
		"pad printf_core vfprintf snprintf store handle gh_run gh_export":                                             "store",
		"gh_fetch price handle __original_main _start":                                                                "price",
		"sort.block.block mem.sort prices.rank handler.onMessage guesthand.run handle":                                "prices.rank",
		"runtime.gopark runtime.main _start":                                                                          "",
	} {
		calls, got := strings.Fields(stack), ""
		if i := ownCall(calls); i >= 0 {
			got = calls[i]
		}
		if got != want {
			t.Errorf("ownCall(%q) = %q, want %q", stack, got, want)
		}
	}
}

func TestDeepStackShowsTheAuthor(t *testing.T) {
	calls := strings.Fields(strings.Repeat("core::slice::quicksort ", 20) + "handler::rank handler::on_message")
	if got := stackText(calls, ownCall(calls)); !strings.HasSuffix(got, "quicksort\n  ...\n  at handler::rank\n  at handler::on_message\n") {
		t.Errorf("stackText() = %q, want the innermost calls and the author's", got)
	}
}

func TestTrapInALibraryNamesTheAuthor(t *testing.T) {
	for calls, want := range map[string]string{"strlen printf store handle": "called by printf at store", "strlen store handle": "called by store"} {
		trace := "wasm error: out of bounds\nwasm stack trace:\n\t." + strings.ReplaceAll(calls, " ", "()\n\t.") + "()"
		if got := (Functions{}).Describe(errors.New(trace)).Text; !strings.HasSuffix(got, want) {
			t.Errorf("%s: %q does not end with %q", calls, got, want)
		}
	}
}
