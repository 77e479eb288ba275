package crash

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// A module has no files or lines, so only a function's name can tell whether its author has written it.
var (
	// ofAuthorsCrate matches functions that only the author's crate has. Our projects call that crate handler.
	ofAuthorsCrate = lazy.Regexp(`^(handler::|\w+::(main$|guesthand::))`)
	ofSDK          = lazy.Regexp(`^gh_|^[<&]*(\w+::)?guesthand(::|\.)`)
	// entering matches the functions between the host and the author's code.
	entering = lazy.Regexp(`^(_start|_initialize|__(original_)?main\w*|__wasm_call_\w+|__rust_\w+|.*\.command_export)$`)
	// ofCsLibrary matches the usual ways into the C library. The functions behind them have names of any form.
	ofCsLibrary = lazy.Regexp(`^(__\w+|abort|exit|(dl)?(malloc|calloc|realloc|free)|v?(f|s|sn|as|d)?(printf|scanf)|` +
		`mem(cpy|move|set|cmp|r?chr|mem)|str(n?(len|cpy|cat|cmp|casecmp|dup)|r?chr|str|c?spn|pbrk|tok|tok_r|to(u?ll?|l?d|f)|[fp]time)|` +
		`ato(i|f|ll?)|qsort(_r)?|bsearch|u?sleep|(clock_)?nanosleep|poll|select|f?(read|write|open|close)|fflush|f?puts|fgets|` +
		`reg(comp|exec)|(exp|log|pow|sin|cos|tan|fmod)f?)$`)
	// ofOtherLibrary matches the standard libraries of Zig and AssemblyScript, and Go's runtime.
	ofOtherLibrary = lazy.Regexp(`^(~lib/|(array_hash_map|array_list|ascii|base64|builtin|compiler_rt|compress|crypto|debug|fmt|fs|` +
		`hash|hash_map|heap|[iI]o|json|lang|math|mem|multi_array_list|os|posix|priority_queue|process|Random|rand|runtime|sort|start|` +
		`std|Thread|time|unicode|Uri)\.)`)
)

// ownCall returns the index of the author's innermost function among the calls, or -1.
func ownCall(calls []string) int {
	if crate := authorsCrate(calls); crate != "" {
		return slices.IndexFunc(calls, func(name string) bool { return crateOf(name) == crate && !ofSDK.MatchString(name) })
	}
	own := -1
	for i, name := range slices.Backward(calls) {
		switch {
		case entering.MatchString(name):
		case ofCsLibrary.MatchString(name):
			return own
		case !isNumber(name) && !ofSDK.MatchString(name) && !ofRustsLibrary.MatchString(name) && !ofOtherLibrary.MatchString(name):
			own = i
		}
	}
	return own
}

// authorsCrate returns "" if the calls do not show which crate is the author's, or are not Rust's.
func authorsCrate(calls []string) string {
	if i := slices.IndexFunc(calls, ofAuthorsCrate.MatchString); i >= 0 {
		return crateOf(calls[i])
	}
	return ""
}

// isZigs reports whether the author's function is in Zig. Go's names have the same form, but its panics go through its runtime.
func isZigs(own string, calls []string) bool {
	return strings.Contains(own, ".") && !strings.ContainsAny(own, ":/") &&
		!slices.ContainsFunc(calls, func(name string) bool { return strings.HasPrefix(name, "runtime.") })
}
