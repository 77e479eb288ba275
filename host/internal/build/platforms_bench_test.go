package build_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// BenchmarkAdapters compares a fresh run behind an adapter with a handler of our own that does the same. The two take
// turns, and the best round of each counts.
func BenchmarkAdapters(b *testing.B) {
	const (
		emptyJS = "export default async (m) => {}"
		readsJS = "export default async (m) => { m.json() }"
		emptyPy = "def handle(m): pass"
		readsPy = "def handle(m): m.json()"
		task    = "import celery\n@celery.shared_task\ndef t(n): pass"
	)
	for _, tc := range []struct{ name, own, adapted string }{
		{"lambda-empty.js", emptyJS, "export const handler = async (e) => {}"},
		{"lambda-reads.js", readsJS, "export const handler = async (e) => { JSON.parse(e.Records[0].body) }"},
		{"worker-empty.js", emptyJS, "export default { async queue(b) {} }"},
		{"worker-reads.js", readsJS, "export default { async queue(b) { b.messages[0].body } }"},
		{"bullmq-reads.js", readsJS, "export default async (job) => { job.data }"},
		{"lambda-empty.py", emptyPy, "def lambda_handler(e, c): pass"},
		{"lambda-reads.py", "import json\ndef handle(m): json.loads(m.text)",
			"import json\ndef lambda_handler(e, c): json.loads(e['Records'][0]['body'])"},
		{"celery-empty.py", emptyPy, task},
		{"celery-reads.py", readsPy, task},
	} {
		b.Run(tc.name, func(b *testing.B) {
			w := newWorkshop(b)
			file := "h" + filepath.Ext(tc.name)
			compareRuns(b, w.Start(w.Write(file, tc.own), ""), w.Start(w.Write(file, tc.adapted), ""))
		})
	}
	b.Run("lambda-empty.go", func(b *testing.B) {
		w := newWorkshop(b)
		compareRuns(b, w.Start("testdata/emptygo/main.go", ""), w.Start("testdata/lambdago/main.go", ""))
	})
}

func compareRuns(b *testing.B, own, adapted *engine.Module) {
	const runs = 10
	in := message(`[[7], {}, {"callbacks": null, "errbacks": null, "chain": null, "chord": null}]`, "Guesthand-Job", "job")
	if filepath.Ext(b.Name()) == ".py" {
		in.Headers.Set("task", "h.t")
	}
	best := [2]time.Duration{time.Hour, time.Hour}
	var call engine.Call
	for b.Loop() {
		for i, m := range []*engine.Module{own, adapted} {
			began := time.Now()
			for range runs {
				call.Reset(in)
				if r := m.Run(&call); r.End.Word() != "success" {
					b.Fatal(r.End)
				}
			}
			best[i] = min(best[i], time.Since(began)/runs)
		}
	}
	b.ReportMetric(best[0].Seconds()*1e6, "own-us")
	b.ReportMetric(best[1].Seconds()*1e6, "adapted-us")
	b.ReportMetric(best[1].Seconds()/best[0].Seconds(), "ratio")
}
