package operating_test

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// BenchmarkStart starts a host on the embedded broker, with one compiled Go handler and a waiting message. It
// reports the time from exec to the end of the message, and the resident memory one second later.
func BenchmarkStart(b *testing.B) {
	s := sitetest.New(b, fmt.Sprintf(sitetest.KillConfig, sitetest.Embedded, 4))
	hosttest.Install(b, s.Plugin(""), "shop", hosttest.Shop(b, ""))
	p := s.Start() // compiles the module
	p.Stop()
	var took time.Duration
	rss := 0
	for range b.N {
		s.Must("send", "q", "shop", "--payload", "no order")
		began := time.Now()
		p := s.Start()
		p.WaitFor("dead-lettered")
		took += time.Since(began)
		time.Sleep(time.Second)
		rss = max(rss, residentKiB(b, p.Cmd.Process.Pid))
		p.Stop()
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
