package engine_test

import (
	"maps"

	"github.com/guesthand/guesthand/abi"
)

// ownEnd is how a row ends in one dialect.
type ownEnd struct {
	fate
	cause abi.Cause
}

// These rows cannot be expressed in the Extism dialect, for the given reasons. The C plug-in calls guesthand_v1
// if Extism has no function for something. The plug-in made with the AssemblyScript kit uses only the kit.
var (
	noKit   = extismCannot(nil)
	kitOnly = extismCannot(map[string]string{
		"remaining":                  "the kit has no call for it",
		"state":                      "the kit has no call for it",
		"state over its limit":       "the kit has no call for it",
		"http 429":                   "the kit shows no status",
		"http 503, date":             "the kit shows no status",
		"http 503, fraction":         "the kit shows no status",
		"http 503, junk":             "the kit shows no status",
		"http 503":                   "the kit shows no status",
		"http 404, with Retry-After": "the kit shows no status",
		"http together":              "the kit has no call for it",
		"kv, not granted":            "the kit has no call for it",
		"kv":                         "the kit has no call for it",
		"kv, long value":             "the kit has no call for it",
		"send, not granted":          "the kit has no call for it",
		"send":                       "the kit has no call for it",
		"send broken":                "the kit has no call for it",
	})
)

func extismCannot(more map[string]string) map[string]string {
	cannot := map[string]string{}
	for _, row := range []string{"wrapped mark", "wrapped no mark", "wrapped no cause", "outermost mark", "mark taken back"} {
		cannot[row] = "Extism has a code and a text, and no error values to wrap"
	}
	for _, row := range []string{"decoded", "decoded, byte order mark", "not decoded", "nothing decoded"} {
		cannot[row] = "Extism has no typed decoding"
	}
	maps.Copy(cannot, more)
	return cannot
}

// In these rows Extism's rules differ from those of the other dialects. A request that fails, or a result that
// is too large, ends the run.
var extismEnds = map[string]ownEnd{
	"result over its limit": {fate{word: "retry", text: "result limit of 1 MiB exceeded"}, abi.Limit},
	"http, not granted":     {fate{word: "retry", text: "http_request: not granted"}, abi.Trap},
	"send broken":           {fate: output("malformed")}, // without an SDK the host checks the header's name
	"http, no server":       {fate{word: "retry", text: "http_request: not available"}, abi.Trap},
}

var kitEnds = func() map[string]ownEnd {
	ends := maps.Clone(extismEnds)
	ends["http"] = ownEnd{fate: output("body")} // the kit shows neither status nor headers
	return ends
}()
