package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/hosttest"
)

// BenchmarkStart starts a host on the embedded broker, with one compiled Go handler and a waiting message. It
// reports the time from exec to the end of the message, and the resident memory one second later.
func BenchmarkStart(b *testing.B) {
	s := newSite(b, fmt.Sprintf(killConfig, embedded, 4))
	hosttest.Install(b, s.plugin(""), "shop", hosttest.Shop(b, ""))
	p := s.start() // compiles the module
	p.stop()
	var took time.Duration
	rss := 0
	for range b.N {
		s.must("send", "q", "shop", "--payload", "no order")
		began := time.Now()
		p := s.start()
		p.waitFor("dead-lettered")
		took += time.Since(began)
		time.Sleep(time.Second)
		rss = max(rss, residentKiB(b, p.cmd.Process.Pid))
		p.stop()
	}
	b.ReportMetric(float64(took.Milliseconds())/float64(b.N), "ms/first-message")
	b.ReportMetric(float64(rss)/1024, "MiB-RSS")
}

func residentKiB(b *testing.B, pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		b.Skip("no /proc here")
	}
	m := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(status)
	if m == nil {
		b.Skip("no VmRSS here")
	}
	n, err := strconv.Atoi(string(m[1]))
	if err != nil {
		b.Fatal(err)
	}
	return n
}
