package author

import (
	"slices"
	"strings"
)

// mayNeed returns the keys of [handlers.JOB] that the imported functions of WASI 0.2 can lead to.
func mayNeed(imports []string) (keys []string) {
	if slices.Contains(imports, "wasi:http/outgoing-handler.handle") {
		keys = append(keys, "http")
	}
	if slices.Contains(imports, "wasi:sockets/tcp.[method]tcp-socket.start-connect") {
		keys = append(keys, "sql", "tcp")
	}
	return keys
}

// byInterface shortens a sorted list of imports: each interface of WASI 0.2 stands for its functions.
func byInterface(imports []string) []string {
	var short []string
	for _, name := range imports {
		if strings.HasPrefix(name, "wasi:") {
			name, _, _ = strings.Cut(name, ".")
		}
		short = append(short, name)
	}
	return slices.Compact(short)
}
