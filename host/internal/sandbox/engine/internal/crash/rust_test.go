package crash

import (
	"slices"
	"strings"
	"testing"
)

func TestPlainName(t *testing.T) {
	for symbol, want := range map[string]string{
		"_RNvNvCschbfTewSd1N_5probe4main10price_loop": "probe::main::price_loop",
		"_ZN4shop5total17h0123456789abcdefE":          "shop::total",
		"shop::total::h0123456789abcdef":              "shop::total",
		"_ZN4shop5totalEi":                            "shop::total",
		"_RINvCs1_4shop5totalmE":                      "shop::total",
		"main.handle":                                 "main.handle",
		"_Run":                                        "_Run",
	} {
		if got := PlainName(symbol); got != want {
			t.Errorf("PlainName(%q) = %q, want %q", symbol, got, want)
		}
	}
}

func TestStackOfAPanicReachesTheAuthor(t *testing.T) {
	calls := strings.Fields("abort std::sys::abort_internal __rustc::rust_panic std::panicking::panic_handler::{closure#0} " +
		"core::panicking::panic_fmt core::result::unwrap_failed std::thread::spawn" + strings.Repeat(" core::ops::function::FnOnce::call_once", 12) +
		" serde::de shop::total shop::main std::rt::lang_start _start")
	if got, want := withoutPanic(slices.Clone(calls)), strings.Fields("std::thread::spawn serde::de shop::total shop::main _start"); !slices.Equal(got, want) {
		t.Errorf("withoutPanic() = %q, want %q", got, want)
	}
	if got := withoutPanic([]string{"abort", "check", "main"}); len(got) != 3 {
		t.Errorf("withoutPanic() of a stack in C = %q, want all of it", got)
	}
	trap := Trap{caller: outsideCaller(strings.Fields("serde::fail core::iter::fold serde::de shop::total shop::main"))}
	for text, want := range map[string]string{
		"thread 'main' panicked at /rustc/1f/library/std/src/thread/mod.rs:7:2: failed": " (called by shop::total)",
		"thread 'main' panicked at src/main.rs:7:2: failed":                             "",
	} {
		if got := trap.Caller(text); got != want {
			t.Errorf("Caller(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestReport(t *testing.T) {
	for output, want := range map[string]string{
		"log\nError: import 4711\n\nCaused by:\n    0: read prices\n    1: no file\n":                           "Error: import 4711: read prices: no file",
		"Error: import\n4711\n\nCaused by:\n    no\n    file\n\nStack backtrace:\n   0: main\n":                 "Error: import 4711: no file",
		"Error: import 4711\n\nStack backtrace:\n   0: main\n":                                                  "Error: import 4711",
		"panicked at a.rs:1:2:\nunwrap: import\n\nCaused by:\n    no file\nnote: run with `RUST_BACKTRACE=1`\n": "panicked at a.rs:1:2: unwrap: import: no file",
		"Error: earlier\n\nCaused by:\n    no file\nanother failure\n":                                          "",
		"Caused by:\n    nothing\n": "",
		"":                          "",
	} {
		if got := Report(strings.Split(output, "\n")); got != want {
			t.Errorf("Report(%q) = %q, want %q", output, got, want)
		}
	}
}

func TestNamedTakesTheFirstOfAChoice(t *testing.T) {
	if got := Named("set OPENAI_API_KEY or OPENAI_ADMIN_KEY", []string{"OPENAI_API_KEY", "OPENAI_ADMIN_KEY"}); got != "OPENAI_API_KEY" {
		t.Errorf("Named() = %q, want OPENAI_API_KEY", got)
	}
}
