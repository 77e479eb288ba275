//go:build wasip1

// A native handler that makes several requests at once. The payload's first word says how, the others are
// their URLs.
package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	words := strings.Fields(string(m.Payload()))
	how, urls := words[0], words[1:]
	answers := make([]string, len(urls))
	var wg sync.WaitGroup
	switch how {
	case "fetch":
		for i, url := range urls {
			wg.Go(func() { answers[i] = fetch(url) })
		}
	case "tick": // the first response comes only after the second request, which a timer makes
		wg.Go(func() { answers[0] = fetch(urls[0]) })
		time.Sleep(5 * time.Millisecond)
		answers[1] = fetch(urls[1])
	case "timer", "reset": // the same without a goroutine until the timer fires
		wg.Add(1)
		second := func() {
			defer wg.Done()
			answers[1] = fetch(urls[1])
		}
		time.AfterFunc(time.Hour, func() {})
		if how == "reset" {
			time.AfterFunc(2*time.Hour, second).Reset(20 * time.Millisecond)
		} else {
			time.AfterFunc(20*time.Millisecond, second)
		}
		answers[0] = fetch(urls[0])
	case "timeout", "timeout+goroutine", "late", "late+goroutine":
		if strings.HasSuffix(how, "+goroutine") {
			go func() { select {} }()
		}
		time.AfterFunc(time.Hour, func() {})
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
		defer cancel()
		if strings.HasPrefix(how, "late") { // the deadline passes before the request, but its timer cannot fire yet
			for start := time.Now(); time.Since(start) < 30*time.Millisecond; {
			}
		}
		_, err := guesthand.FetchContext(ctx, guesthand.Request{URL: urls[0]})
		answers[0] = err.Error()
		for i, url := range urls[1:] {
			answers[i+1] = fetch(url)
		}
	case "alone":
		time.AfterFunc(time.Hour, func() {}).Stop()
		for i, url := range urls {
			answers[i] = fetch(url)
		}
	case "patient":
		time.AfterFunc(time.Hour, func() {})
		for i, url := range urls {
			answers[i] = fetch(url)
		}
	case "second", "second+timer": // only the second request has a goroutine
		if how == "second+timer" {
			time.AfterFunc(time.Hour, func() {})
		}
		answers[0] = fetch(urls[0])
		wg.Go(func() { answers[1] = fetch(urls[1]) })
	case "sleep":
		answers[0] = fetch(urls[0])
		time.Sleep(time.Hour)
		time.Sleep(2 * time.Hour)
	case "cancel": // when the second response is there, which the first request never gets
		ctx, cancel := context.WithCancel(context.Background())
		wg.Go(func() {
			_, err := guesthand.FetchContext(ctx, guesthand.Request{URL: urls[0]})
			answers[0] = err.Error()
		})
		answers[1] = fetch(urls[1])
		cancel()
	case "forget":
		go fetch(urls[0])
		answers[1] = fetch(urls[1])
	}
	wg.Wait()
	_, err := m.WriteString(strings.Join(answers, "\n"))
	return err
}

func fetch(url string) string {
	r, err := guesthand.Fetch(guesthand.Request{URL: url})
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s %s %s", r.Status, r.Header("x-path"), r.Headers["X-Two"], r.Body)
}
