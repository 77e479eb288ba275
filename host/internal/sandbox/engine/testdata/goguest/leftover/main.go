//go:build wasip1

// A native handler with the mistakes that Go makes easy: goroutines without a wait, and a message that
// is kept. The payload says which.
package main

import (
	"runtime"
	"strings"
	"sync"
	"time"
	"unique"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var (
	kept *guesthand.Message
	wake = make(chan bool)
)

func handle(m *guesthand.Message) error {
	what, who, _ := strings.Cut(string(m.Payload()), " ")
	switch what {
	case "forget":
		go func() {
			<-wake
			guesthand.Logf(guesthand.LevelInfo, "mail to %s", who)
			guesthand.KVPut("mail", []byte(who), 0)
			panic("a bug of " + who)
		}()
	case "wake": // goroutines that another message forgot, and gives them time
		close(wake)
		wake = make(chan bool)
		time.Sleep(time.Millisecond)
	case "answer": // a goroutine that has only to return is none that was forgotten
		answers := make(chan string)
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { answers <- who })
		}
		for range 3 {
			<-answers
		}
		runtime.SetFinalizer(new([64]byte), func(*[64]byte) {}) // the runtime's own goroutines do not count either
		unique.Make(who)
		runtime.GC()
	case "keep":
		kept = m
	case "use":
		if kept != nil {
			m.WriteString(kept.ID())
		}
	}
	return nil
}
