package webhooks

import (
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	_ "embed"
	"hash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/limit"
)

const key = "webhooks"

//go:embed descriptions.toml
var descriptions string

var settings = config.Settings{Key: key, Descriptions: descriptions, Check: checkHooks, Read: func(n config.Node, c *config.Config) {
	all := hooks{}
	config.Named(all, readHook)(n)
	config.KeepLive(c, key, &all)
}}

// hooks has the webhooks by their names.
type hooks map[string]*hook

func hooksOf(c *config.Config) hooks { return *config.Own[hooks](c, key) }

// SendsTo is for config.FeatureSendsTo.
func (all *hooks) SendsTo(job string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(*all)), func(h *hook) bool { return h.Job == job })
}

// hook is [webhooks.NAME]. IDs and Headers include those of its scheme.
type hook struct {
	Name, Queue, Job  string
	Verify            string
	Secret, OldSecret config.Secret
	Signature, Hash   string
	IDs               []limit.Key
	Headers           []string
	MaxSize           int64
	Rate              config.Rate
}

var hashes = map[string]func() hash.Hash{"sha256": sha256.New, "sha512": sha512.New, "sha1": sha1.New}

var headerName = lazy.Regexp(`^[A-Za-z0-9_-]+$`)

// parseHeader refuses the headers by which a caller could steer its message.
var parseHeader = config.Must(func(name string) bool {
	return headerName.MatchString(name) && !strings.HasPrefix(strings.ToLower(name), "guesthand-")
}, `is not a provider's header; write a name such as "X-Event-Type", and none that begins with "Guesthand-"`)

func readHook(n config.Node) *hook {
	h := &hook{Name: n.Name(), Hash: "sha256", MaxSize: 1 << 20, Rate: config.Rate{N: 1000, Per: time.Second}}
	if !config.ValidName(h.Name) {
		n.Fail("is not a name for a webhook; %s", config.QueueNameRule)
	}
	table, _ := n.Value.(map[string]any)
	checkSecret := func(secret config.Secret) error {
		verify, _ := table["verify"].(string) // h gets it only after the secrets
		_, err := macKey(verify, secret)
		return err
	}
	var id limit.Key
	given := n.Table(config.Fields{
		"queue":      config.Text(&h.Queue, "default"),
		"job":        config.Parsed(&h.Job, "payment", config.Must(config.ValidJob, "is not a job name; "+config.JobNameRule)),
		"verify":     config.OneOf(&h.Verify, slices.Sorted(maps.Keys(schemes))...),
		"secret":     config.CheckedSecret(&h.Secret, checkSecret),
		"old_secret": config.CheckedSecret(&h.OldSecret, checkSecret),
		"signature":  config.Parsed(&h.Signature, "X-Signature", parseHeader),
		"hash":       config.OneOf(&h.Hash, "sha256", "sha512", "sha1"),
		"id":         config.Optional(&id, config.Parsed(&id, "json:/id", limit.ParseKey)),
		"headers":    config.List(&h.Headers, "X-Event-Type", parseHeader),
		"max_size":   config.Size(&h.MaxSize, 1<<10, api.MaxBody),
		"rate":       config.Parsed(&h.Rate, "1000/s", config.ParseRate),
	})
	for _, needed := range [][2]string{{"queue", "NAME"}, {"job", "NAME"}, {"verify", "stripe"}, {"secret", "env:NAME"}} {
		if !given[needed[0]] {
			n.Fail("has no %[1]s; add a line such as %[1]s = %[2]q", needed[0], needed[1])
		}
	}
	switch {
	case h.Verify == plain && !given["signature"]:
		n.Fail(`does not say which header has the signature; add a line such as signature = "X-Signature"`)
	case h.Verify == plain:
		h.Headers = append(h.Headers, h.Signature)
	case h.Verify != "" && (given["signature"] || given["hash"]):
		n.Fail(`signature and hash are only for verify = "hmac"; remove them`)
	}
	if !given["id"] {
		h.IDs = schemes[h.Verify].ids
	} else if id != "" {
		h.IDs = []limit.Key{id}
	}
	h.Headers = slices.Concat([]string{"Content-Type"}, schemes[h.Verify].headers, h.Headers)
	return h
}

func checkHooks(n config.Node, c *config.Config) {
	all := hooksOf(c)
	for name, h := range all {
		if h.Queue != "" && h.Job != "" {
			config.Refer(n.Key(name, "queue"), "queues", h.Queue, c.Queues)
			config.ReferToJob(n.Key(name, "job"), c, h.Queue, h.Job)
		}
	}
	if len(all) > 0 && c.Admin.Listen == "" && c.Admin.WebhookListen == "" {
		n.Warn(`no provider can reach this host; add a line such as webhook_listen = "0.0.0.0:7071" under [admin]`)
	}
}
