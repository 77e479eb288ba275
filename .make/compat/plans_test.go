package compat_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"
	"strings"
	"testing"
)

const plansConfig = slowMachine + `
[admin]
listen = "none"
[brokers.main]
driver = "embedded"
[queues.work]
broker = "main"
[store]
handlers = true
key = "env:SECRET"
[plans.basic]
kv = {}
[plans.small]
timeout = "2s"
[webhooks.shop]
queue = "work"
job = "ping"
verify = "hmac"
secret = "env:SECRET"
signature = "X-Signature"
id = "json:/id"
challenge = "challenge"
`

// planRoutes run in this order, through the host's socket. Their bodies are as in shippingCases.
var planRoutes = []routeCase{
	{"POST /v1/handlers/sync/versions?plan=basic&customer=acme", "A", 200},
	{"PUT /v1/handlers/sync/sidecar", `{"sidecar":"timeout = '5s'"}`, 200}, {"PUT /v1/handlers/sync/sidecar", `{"sidecar":"timeout = '1h'"}`, 422},
	{"GET /v1/handlers/sync/sidecar", "", 200}, {"GET /v1/handlers/sync/versions/2/sidecar", "", 200},
	{"GET /v1/handlers/sync/versions/1/module", "", 200}, {"POST /v1/handlers/sync/try", "B", 200},
	{"POST /webhooks/shop", `{"id":"7"}`, 200}, {"POST /webhooks/shop", `{"id":"7"}`, 200}, {"POST /webhooks/none", "", 404},
	{"GET /webhooks/shop?challenge=7", "", 200}, {"GET /webhooks/none", "", 404},
	{"GET /v1/customers/acme/plans/small", "", 200}, {"PUT /v1/customers/acme/plans/small", "", 200},
	{"GET /v1/customers/none/plans/small", "", 404},
	{"POST /v1/customers/acme/pause", "", 200}, {"GET /v1/customers", "", 200}, {"POST /v1/customers/acme/resume", "", 200},
	{"POST /v1/customers/acme/replay", "", 200}, {"GET /v1/customers/acme", "", 200}, {"DELETE /v1/customers/acme", "", 200},
	{"POST /v1/rekey", "", 200},
}

// planCommands follow planRoutes.
var planCommands = []commandCase{
	{"deploy a.wasm --job import --plan basic --customer globex", 0},
	{"sidecar import --set short.toml", 0}, {"sidecar import", 0}, {"try import a.wasm --payload 1", 0},
	{"customers pause globex", 0}, {"customers", 0}, {"customers resume globex", 0}, {"customers replay globex", 0},
	{"customers plan globex small", 2}, {"customers plan globex small --yes", 0},
	{"customers erase globex --yes", 0}, {"rekey", 0},
}

// What needs plans, a key or a webhook has the same statuses and fields in the tree.
func TestPlans(t *testing.T) {
	t.Parallel()
	p := &pair{}
	for i, v := range []*version{released, current} {
		p.hosts[i] = v.start(t, newSite(t, plansConfig, map[string][]byte{"ping": ping(t)}))
		writeFile(t, filepath.Join(p.hosts[i].dir, "a.wasm"), lettered(t, "A"))
		writeFile(t, filepath.Join(p.hosts[i].dir, "short.toml"), "timeout = '5s'\n")
	}
	for _, c := range planRoutes {
		r := c.request(t)
		signature := hmac.New(sha256.New, []byte(secret))
		signature.Write([]byte(r.body))
		r.header["X-Signature"] = hex.EncodeToString(signature.Sum(nil))
		p.compareAtSocket(t, c, r)
	}
	for _, c := range planCommands {
		p.compare(t, question{name: "guesthand " + c.line, status: c.status, facts: shapeOf,
			ask: func(h *host) output { return h.run(t, h.dir, strings.Fields(c.line+" --json")...) }})
	}
}
