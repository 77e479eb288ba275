package webhooks

import (
	"cmp"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	_ "embed"
	"hash"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/limit"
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

// Senders is for config.Senders.
func (all *hooks) Senders() (list []config.Sender) {
	for _, h := range *all {
		list = append(list, config.Sender{Section: key + "." + h.Name, Queue: h.Queue, Job: h.Job, MaxSize: h.MaxSize})
	}
	return list
}

// hook is [webhooks.NAME]. IDs and Headers include those of its scheme.
type hook struct {
	Name, Queue, Job   string
	Verify             string
	Secret, OldSecret  config.Secret
	Signature, Hash    string
	Form, Signed, Time string
	fields             []*regexp.Regexp // of Form
	Challenge          string
	IDs                []limit.Key
	NoID               bool // id = "none"
	Remember           time.Duration
	Customer           limit.Key
	Headers            []string
	MaxSize            int64
	Rate               config.Rate
}

var hashes = map[string]func() hash.Hash{"sha256": sha256.New, "sha512": sha512.New, "sha1": sha1.New}

var headerName = lazy.Regexp(`^[A-Za-z0-9_-]+$`)

// parseHeader refuses the headers by which a caller could steer its message.
var parseHeader = config.Must(func(name string) bool {
	return headerName.MatchString(name) && !strings.HasPrefix(strings.ToLower(name), "guesthand-")
}, `is not a provider's header; write a name such as "X-Event-Type", and none that begins with "Guesthand-"`)

// parseHeaderPlace takes NAME or header:NAME.
func parseHeaderPlace(text string) (string, error) {
	return parseHeader(strings.TrimPrefix(text, "header:"))
}

const defaultSize, defaultRemember = 1 << 20, 7 * 24 * time.Hour

func readHook(n config.Node) *hook {
	h := &hook{Name: n.Name(), Hash: "sha256", Remember: defaultRemember, Rate: config.Rate{N: 1000, Per: time.Second}}
	if !config.ValidName(h.Name) {
		n.Fail("is not a name for a webhook; %s", config.QueueNameRule)
	}
	table, _ := n.Value.(map[string]any)
	checkSecret := func(secret config.Secret) error {
		verify, _ := table["verify"].(string) // h gets it only after the secrets
		_, err := macKeys(verify, secret)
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
		"form":       config.Parsed(&h.Form, "v1={signature}", checkTemplate(signatureMark, "ts={time};h1={signature}")),
		"signed":     config.Parsed(&h.Signed, "{time}:{body}", checkTemplate(bodyMark, "{time}:{body}")),
		"time":       config.Parsed(&h.Time, "X-Timestamp", parseHeaderPlace),
		"challenge":  config.Text(&h.Challenge, "hub.challenge"),
		"id":         config.Optional(&id, config.Parsed(&id, "json:/id", limit.ParseKey)),
		"remember":   config.Optional(&h.Remember, config.DurationFrom(&h.Remember, time.Minute)),
		"customer":   config.Parsed(&h.Customer, "json:/data/object/customer", limit.ParseKey),
		"headers":    config.List(&h.Headers, "X-Event-Type", parseHeader),
		"max_size":   config.Size(&h.MaxSize, 1<<10, api.MaxBody),
		"rate":       config.Parsed(&h.Rate, "1000/s", config.ParseRate),
	})
	for _, needed := range [][2]string{{"queue", "NAME"}, {"job", "NAME"}, {"verify", "stripe"}, {"secret", "env:NAME"}} {
		if !given[needed[0]] {
			n.Fail("has no %[1]s; add a line such as %[1]s = %[2]q", needed[0], needed[1])
		}
	}
	s := schemes[h.Verify]
	h.MaxSize, h.NoID = cmp.Or(h.MaxSize, s.largest, defaultSize), given["id"] && id == ""
	if !given["id"] {
		h.IDs = s.ids
	} else if id != "" {
		h.IDs = []limit.Key{id}
	}
	if name, err := parseHeaderPlace(string(id)); err == nil {
		h.Headers = append(h.Headers, name)
	}
	switch onlyHMAC := given["hash"] || given["form"] || given["signed"] || given["time"]; {
	case h.Verify == plain:
		h.completeHMAC(n, given)
	case h.Verify == token && !onlyHMAC:
		h.Signature = cmp.Or(h.Signature, authorization)
		isSecret := func(name string) bool { return strings.EqualFold(name, h.Signature) }
		if slices.ContainsFunc(h.Headers, isSecret) || h.Customer.IsHeader(h.Signature) {
			n.Fail("the header %s has the secret, which must not become a part of messages; remove it from headers, id and customer", h.Signature)
		}
	case h.Verify != "" && (onlyHMAC || given["signature"]):
		n.Fail(`hash, form, signed and time are only for verify = "hmac", and signature also for "token"; remove them`)
	}
	h.Headers = slices.Concat([]string{"Content-Type", "Content-Encoding"}, s.headers, h.Headers)
	return h
}

// completeHMAC refuses templates by which a time would be checked without being signed, or be signed without being known.
func (h *hook) completeHMAC(n config.Node, given map[string]bool) {
	refused := given["form"] && h.Form == "" || given["signed"] && h.Signed == ""
	h.Signed, h.fields = cmp.Or(h.Signed, bodyMark), compileForm(h.Form)
	h.Headers = append(h.Headers, h.Signature)
	if h.Time != "" {
		h.Headers = append(h.Headers, h.Time)
	}
	switch inForm := strings.Contains(h.Form, timeMark); {
	case !given["signature"]:
		n.Fail(`does not say which header has the signature; add a line such as signature = "X-Signature"`)
	case refused:
	case inForm && given["time"]:
		n.Fail("has the time in form and in the header %s; remove one of them", h.Time)
	case h.timed() && !inForm && !given["time"]:
		n.Fail(`does not say where the signed time is; add {time} to form, or a line such as time = "X-Timestamp"`)
	case !h.timed() && (inForm || given["time"]):
		n.Fail(`does not say how the time is signed; add a line such as signed = "{time}:{body}"`)
	}
}

func checkHooks(n config.Node, c *config.Config) {
	all := hooksOf(c)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		h := all[name]
		if h.Queue == "" || h.Job == "" {
			continue
		}
		config.Refer(n.Key(name, "queue"), "queues", h.Queue, c.Queues)
		config.ReferToJob(n.Key(name, "job"), c, h.Queue, h.Job)
		switch store, broker := c.Brokers[c.BucketBroker(h.Queue)], c.Brokers[c.Queues[h.Queue].Broker]; {
		case store.Kind == nil || broker.Kind == nil || len(h.IDs) == 0 || h.Remember == 0:
		case store.NeedsStore():
			n.Key(name).Warn("repeats of an event run again, because broker %s cannot store their ids; name one that can under [store]", store.Name)
		case !broker.NeedsStore() && !mayKeepCounter(c, h.Queue):
			n.Key(name).Warn("repeats of events that a restore of broker %s has lost would be dropped, because queue %s has create = false; "+
				`after a restore, set remember = "none" until they have come again`, broker.Name, h.Queue)
		}
		switch usual := cmp.Or(c.Customer, c.Queues[h.Queue].Fair); {
		case h.Customer == "" || h.Customer == usual || strings.HasPrefix(string(usual), "header:"):
		case usual == "":
			n.Key(name, "customer").Fail(`needs a header for the customer; add customer = "header:Customer" at the top of the configuration`)
		default:
			n.Key(name, "customer").Fail("cannot be written to %s, where messages name their customer; let them name it in a header", usual)
		}
	}
	if len(all) > 0 && c.Admin.Listen == "" && c.Admin.WebhookListen == "" {
		n.Warn(`no provider can reach this host; add a line such as webhook_listen = "0.0.0.0:7071" under [admin]`)
	}
}
