package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// laterKeys are the keys of handlers that older hosts do not know. They only count if they are set, so that old and new hosts
// have the same hash for the same configuration.
var laterKeys = []string{"cpu", secretsAtStart, randomAtStart, sendAsCustomer, scheduledElsewhere, hidePayload, redact,
	optionalPackages, preparePackages}

// Sections returns a hash for each queue, schedule, plan and handler. Hosts with the same settings have the same hashes.
// Secrets count only by their names.
func (c *Config) Sections(handlers map[string]Handler) map[string]string {
	hashes := map[string]string{}
	texts := map[string][]string{}
	all := c.settings()
	for _, key := range slices.Sorted(maps.Keys(all)) {
		parts := strings.SplitN(key, ".", 3)
		if parts[0] == "queues" || parts[0] == "schedules" || parts[0] == "plans" {
			name := parts[0] + "." + parts[1]
			texts[name] = append(texts[name], key, settingText(all[key].value))
		}
	}
	keys := slices.Sorted(maps.Keys(handlerFields(new(Handler))))
	for job, h := range handlers {
		name := "handlers." + job
		h.Grants = withoutLinkSettings(h.Grants)
		for _, key := range keys {
			if slices.Contains(laterKeys, key) && h.field(key).IsZero() {
				continue
			}
			value := h.field(key).Interface()
			// Hosts that do not know a capability have the same hash for a handler without it.
			if grants, described := value.(map[string]drivers.Settings); !described || grants[key] != nil {
				texts[name] = append(texts[name], key, settingText(value))
			}
		}
	}
	for name, text := range texts {
		sum := sha256.Sum256([]byte(strings.Join(text, "\n")))
		hashes[name] = hex.EncodeToString(sum[:4])
	}
	return hashes
}

// withoutLinkSettings leaves out what the host adds for a folder that is granted through a link. Those settings have paths of the
// host's own installation, which may differ between hosts with the same configuration.
func withoutLinkSettings(grants map[string]drivers.Settings) map[string]drivers.Settings {
	if grants[folders.Key]["links"] == nil {
		return grants
	}
	settings := maps.Clone(grants[folders.Key])
	for _, key := range []string{"links", "own", "writable"} {
		delete(settings, key)
	}
	grants = maps.Clone(grants)
	grants[folders.Key] = settings
	return grants
}

// settingText returns all of a setting as text.
func settingText(v any) string {
	type plain policy.Policy // its String leaves out some fields
	if p, ok := v.(*policy.Policy); ok && p != nil {
		v = plain(*p)
	}
	if limits, ok := v.([]limit.Limit); ok {
		texts := make([]string, len(limits))
		for i, l := range limits {
			texts[i] = hashedLimit(l)
		}
		v = texts
	}
	return fmt.Sprintf("%+v", v)
}

// hashedLimit returns the text that released hosts hash for a limit. The older ones know neither budgets nor pools.
func hashedLimit(l limit.Limit) string {
	text := fmt.Sprintf("{Running:%d Starts:%d Per:%s Key:%+v", l.Running, l.Starts, l.Per, l.Key)
	if l.CPU != 0 || l.Pool != "" {
		text += " CPU:" + l.CPU.String()
	}
	if l.Pool != "" {
		text += " poolTag:{fields:{Pool:" + l.Pool + "}}"
	}
	return text + "}"
}
