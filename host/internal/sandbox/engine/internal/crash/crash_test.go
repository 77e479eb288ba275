package crash

import (
	"strings"
	"testing"
)

func TestGoErrorsAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		"dial tcp: lookup a.example on [::1]:53: write udp 127.0.0.1:8->[::1]:53: write: Connection reset by peer": "guesthttp)",

		"dial tcp 127.0.0.1:80: connect: Connection refused": "guesthttp)",
		"dial tcp 127.0.0.1:80: connect: connection refused": "refused", // from a server
		"unknown time zone Europe/Berlin":                    `"time/tzdata" for time zones)`,
	} {
		if got := Explain(text, "", ""); !strings.HasSuffix(got, want) {
			t.Error(got)
		}
	}
}

func TestOwnFrame(t *testing.T) {
	const mine = "main.handle(0xc000010000)\n\thandler/main.go:20 +0x1\n" +
		"handler/guesthand.call(0x1)\n\thandler/guesthand/guesthand.go:99 +0x2\n"
	tests := []struct{ name, trace, want string }{
		{"six calls deep", "goroutine 1 [running]:\npanic({0x1, 0x2})\n\truntime/panic.go:787 +0x1\n" +
			"main.(*shop).total(...)\n\thandler/main.go:47\n" + mine, "main.(*shop).total (main.go:47)"},
		{"in a library", "goroutine 1 [running]:\nencoding/json.Unmarshal({0x1, 0x2}, {0x3, 0x4})\n\tencoding/json/decode.go:9 +0x1\n" +
			"github.com/shop/prices@v1.2.0.Of(0x1)\n\tgithub.com/shop/prices@v1.2.0/of.go:7 +0x1\n" + mine, "main.handle (main.go:20)"},
		{"in another package of the project", "goroutine 1 [running]:\nhandler/orders.Total(0x1)\n\thandler/orders/total.go:7 +0x1\n" + mine,
			"orders.Total (total.go:7)"},
		{"with whole paths", "goroutine 1 [running]:\nmain.deep()\n\t/home/ada/hook/deep.go:7 +0x1\n", "main.deep (deep.go:7)"},
		{"after the runtime's own stack", "runtime stack:\nruntime.throw({0x1, 0x2})\n\truntime/panic.go:1 +0x1\n\n" +
			"goroutine 7 [running]:\nruntime.mallocgc(0x1)\n\truntime/malloc.go:1 +0x1\n" + mine, "main.handle (main.go:20)"},
		{"started by main", "goroutine 9 [running]:\nexample.com/pool.work()\n\texample.com/pool/pool.go:3 +0x1\n" +
			"created by main.handle in goroutine 1\n\thandler/main.go:12 +0x1\n", "pool.work (pool.go:3)"},
		{"no trace", "goroutine\n\nmain.x\n", ""},
		{"nothing", "", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := ""
			if f, ok := ownFrame(goFrames(tt.trace)); ok {
				got = f.String()
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
