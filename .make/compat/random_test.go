package compat_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// A durable message keeps its random numbers when the other version continues it. Hosts up to 0.8.0 treat the two generators
// differently: messages share the numbers of a PCG, and each starts an instance for a generator of math/rand.
func TestSleepingRunsKeepTheirRandomNumbers(t *testing.T) {
	t.Parallel()
	dir := newWorkshop(t, released).dir
	writeFile(t, filepath.Join(dir, "main.go"), readFile(t, "testdata", "drawer", "main.go"))
	compile(t, dir, "go", "build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w", "-o", "module.wasm", ".")
	w, modules := newWitness(t), map[string][]byte{}
	config := startBroker(t, "redis") + mixedConfig
	for _, job := range []string{"pcg", "old"} {
		modules[job] = readFile(t, dir, "module.wasm")
		config += strings.Replace(w.handler(job), "{ witness", fmt.Sprintf("{ generator = %q, witness", job), 1) + "durable = true\n"
	}
	old := released.start(t, newSite(t, config, modules))
	young := current.start(t, newSite(t, config, modules))

	for from, to := range map[*host]*host{old: young, young: old} {
		giveWork(t, from, to)
		var ids []string
		for i, job := range []string{"pcg", "pcg", "old", "old"} {
			ids = append(ids, fmt.Sprint(from.name, "-", job, "-", i))
			from.send(t, message{job: job, id: ids[i]})
			from.ran(t, ids[i], 1)
		}
		giveWork(t, to, from)
		numbers := map[string]bool{}
		for _, id := range ids {
			to.promote(t, id)
			drawn := to.result(t, id)
			numbers[drawn] = true
			expect(t, "requests of message "+id+" with its last number", w.requests(id+"/"+drawn), 1)
			expect(t, "requests of message "+id, w.requests(id), 1)
		}
		if from == young {
			expect(t, "different numbers of the tree's messages", len(numbers), len(ids))
		}
	}
}
