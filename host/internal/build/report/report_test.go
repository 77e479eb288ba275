package report

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestText(t *testing.T) {
	ctx, r := With(t.Context())
	if got := r.Text("shop"); got != "" {
		t.Errorf("an empty report has the text %q", got)
	}
	for _, job := range []string{"mail", "chart", "mail"} {
		From(ctx).AddJob(Job{Name: job, Queue: "q", Where: "tasks.py"})
		r.AddObstacle(Obstacle{What: "it needs numpy", Remedy: "use math", Where: "a.py:3", Jobs: []string{job}})
	}
	r.Suggest("queues.q", `handler = "$JOB"`)
	r.Suggest(Handler, `memory = "1MiB"`, "sql = true")
	r.Suggest("", `plugins = "."`)
	r.SetLimits([]string{`memory = "2MiB"`})
	const want = `jobs (2):
  mail, queue q (tasks.py)
  chart, queue q (tasks.py)

obstacles (1):
  a.py:3: it needs numpy
    affects: mail, chart
    remedy: use math

a configuration to start from, with the limits that the module needs:

plugins = "."

[handlers."my.shop"]
memory = "2MiB"
sql = true

[queues.q]
handler = "my.shop"

`
	if got := r.Text("my.shop"); got != want || r.Err() != nil {
		t.Errorf("Err() = %v, Text() =\n%s\nwant no error, and\n%s", r.Err(), got, want)
	}
	r.AddObstacle(Obstacle{What: "it needs numpy", Where: "a.py:3", Fatal: true})
	if r.Err() == nil {
		t.Error("Err() = nil after a fatal obstacle")
	}
}
