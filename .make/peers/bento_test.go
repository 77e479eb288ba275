package peers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/nats-io/nats.go/jetstream"
)

// bentoConfig lets Bento create a push consumer, which is its fastest: from a pull consumer it fetches one message at a
// time. A message whose processor fails is not acknowledged, so the stream only empties if the module works.
const bentoConfig = `http: {enabled: false}
input:
  nats_jetstream: {urls: [%q], stream: %s, subject: "orders.>", durable: %s}
pipeline:
  processors:
    - wasm: {module_path: %q}
output:
  reject_errored: {drop: {}}
`

// bento measures Bento, a stream processor that can run WebAssembly.
type bento struct{ binary, config string }

// newBento builds Bento, and configures it to read the foreign stream from the server at url.
func newBento(h *measuredHost, url string) bento {
	binary, sources := filepath.Join(h.dir, "bento"), filepath.Join(h.root, ".make/peers/bento")
	c := exec.Command("go", "build", "-o", binary, ".")
	c.Dir, c.Env = sources, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := c.CombinedOutput(); err != nil {
		h.t.Fatalf("build Bento: %v\n%s", err, text)
	}
	config := fmt.Appendf(nil, bentoConfig, url, foreignStream, foreignConsumer, filepath.Join(sources, "sum.wasm"))
	return bento{binary, h.write("bento.yaml", config)}
}

// drainForeign empties a foreign stream. It appends the CPU time for each message to cpu, Bento's start included.
func (b bento) drainForeign(p *natsPeer, count int, cpu *[]float64) float64 {
	return p.foreign(count, func(jetstream.Stream) func() {
		return startMeasured(p.t, exec.Command(b.binary, "-c", b.config), count, cpu)
	})
}
