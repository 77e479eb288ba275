// Package mask takes the operator's machines and configuration out of an answer of the API, so that a customer may see it.
//
// The name of a field says how it is treated. A field that this package does not know counts as a text of the host, so a new
// route is safe. A new field with a customer's own data must be added to ownFields.
package mask

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// outage takes the place of an error of a broker or a disk.
const outage = "the service has a problem; try again later"

// ownFields have a customer's data, or names that it has chosen. All that is below them stays as it is.
var ownFields = strings.Fields(`payload payload_base64 result result_base64 value value_base64 key key_base64 headers sidecar settings
	request answer target url id job queue customer owner name label earlier_labels subject alias awaits match progress definition
	schedule times ticket entry next after example tree links message sends secrets canary_secrets waited not_woken merged_into`)

// runKinds are the kinds of problems whose text quotes a run. A cause of dead letters has no kind.
var runKinds = []any{nil, "dead", "failing", "refused", "interrupted"}

// Mask rewrites the answers of one host.
type Mask struct {
	// Key makes the aliases of hosts. With the same key, all hosts give a name the same alias.
	Key []byte
	// IsName reports whether a word that looks like a host's name is that of a job, a queue or the customer.
	IsName func(string) bool
}

// JSON returns an answer as a customer may see it, with a line end.
func (m Mask) JSON(answer []byte) ([]byte, error) {
	return rewrite(answer, func(v any) any { return m.value(nil, "", v) })
}

// Outage is JSON for an error of which a customer may see only the code.
func Outage(answer []byte) ([]byte, error) {
	return rewrite(answer, func(v any) any {
		all, _ := v.(object)
		failure, _ := all["error"].(object)
		clean := object{"text": outage}
		if code, ok := failure["code"]; ok {
			clean["code"] = code
		}
		return object{"error": clean}
	})
}

type object = map[string]any

func rewrite(answer []byte, change func(any) any) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(answer))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	clean, err := json.Marshal(change(v))
	return append(clean, '\n'), err
}

// value masks the value of a field of the object in, or an item of that value.
func (m Mask) value(in object, field string, v any) any {
	if slices.Contains(ownFields, field) {
		return v
	}
	switch v := v.(type) {
	case object:
		for name, inner := range v {
			if field == "summaries" { // its names are entries
				v[name] = m.value(v, "summary", inner)
			} else {
				v[name] = m.value(v, name, inner)
			}
		}
	case []any:
		if field == "findings" || field == "differs" {
			return []any{}
		}
		for i, item := range v {
			v[i] = m.value(in, field, item)
		}
	case string:
		if v != "" {
			return m.text(in, field, v)
		}
	}
	return v
}

func (m Mask) text(in object, field, text string) string {
	switch field {
	case "worker", "workers", "host":
		return m.alias(text)
	case "address", "client", "file":
		return ""
	case "silent", "hosts":
		return m.silent(text)
	case "missing", "notes":
		return hostName.ReplaceAllStringFunc(m.ofHost(text), m.aliasIfHost)
	case "incomplete":
		return api.HiddenReasons
	case "log", "stack", "summary", "last_error":
		return ofRun(text)
	case "error", "reason", "text":
		if has(in, "broker") {
			return outage
		}
		if quotesRun(in) {
			return ofRun(text)
		}
	}
	return m.ofHost(text)
}

// quotesRun reports whether an object describes a message, a run, a line of a log, a request, or a cause of failures.
func quotesRun(o object) bool {
	return has(o, "id", "outcome", "level", "method", "target") && !has(o, "schedule") && slices.Contains(runKinds, o["kind"])
}

func has(o object, fields ...string) bool {
	return slices.ContainsFunc(fields, func(field string) bool { return o[field] != nil })
}

// aliasPrefix comes before hexadecimal digits. Because of the x, an alias does not look like a host's name.
const aliasPrefix = "host-x"

func (m Mask) alias(name string) string {
	h := hmac.New(sha256.New, m.Key)
	h.Write([]byte("guesthand aliases\x00" + name)) // deploys and journals use the same key, with other purposes
	return aliasPrefix + hex.EncodeToString(h.Sum(nil)[:5])
}

func (m Mask) aliasIfHost(word string) string {
	if m.IsName(word) || !strings.ContainsFunc(word, isLetter) { // or a date
		return word
	}
	return m.alias(word)
}

func isLetter(r rune) bool { return r > '9' }
