package fields

import (
	"bytes"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// This file says which names and values look like secrets. The patterns for names match what spelled returns.

// class is what a name says about its value.
type class int

const (
	ordinary  class = iota
	kept            // the author has allowed the field
	paging          // the value leads to the next page, so a replay needs it
	anyKey          // the name is only key, so the value is a secret if it can be nothing else
	someKey         // the name is like stripe_key, so the value is a secret if it looks random
	inherited       // the value is a part of a secret
	likely          // a string is a secret, but an object is something else, such as a payment's authorization
	secret          // so are the strings in an object
)

const (
	keyKinds = `api|access|private|priv|secret|signing|encryption|decryption|master|account|shared|licen[cs]e|session|client|auth|` +
		`app|application|subscription|service|admin|hmac|ssh|webhook|consumer|functions|write|stream|recovery|role|aes|rsa|tls|ssl`
	pageWords = `next|page|paging|pagination|continuation|continue|cursor|sync|delta|skip|resume|scroll|prev|previous|forward|` +
		`backward|start|starting|marker|offset|after|before|idempotency|next_?(batch|link|results?|query|list)`
)

var (
	// A name has lost its last digits here, so secretb64 is secretb.
	secretName = lazy.Regexp(`(secret|pass_?(word|wd|phrase|code)|token|credential|(` + keyKinds + `)_?key)s?` +
		`(string|binary|value|data|hash|pem|key|b|base|hex)?(_|$)|(^|_)(creds|cookies|(db|user|admin|root|smtp|mail)(pass|pwd?))$`)
	likelyName = lazy.Regexp(`(^|_)(auth|authorization|authentication|bearer|jwt|cookie|pass|pwd|pw|pin|t?otp|psk|sig|signature|hmac|dsn|` +
		`mnemonic|seed_?phrase|plaintext|key_?material|connection_?string|(secret|session)_?id|(auth|authorization|recovery|backup|device)_?codes?)$`)
	pagingName = lazy.Regexp(`(^|_)((` + pageWords + `)_?)+tokens?$|^(more|next_(record|change|sequence|item|shard|row)s?)_token$|` +
		`(^|_)(cursor|continuation|marker)$`)
	// aboutName matches fields that describe a secret, such as token_type.
	aboutName = lazy.Regexp(`(^|_)(type|kind|ids?|names?|arn|count|at|on|in|time|date|timestamp|expiry|expires|expiration|ttl|lifetime|length|` +
		`size|limit|policy|enabled|required|status|state|scopes?|prefix|hint|format|alg|algorithm|methods?|supported|version|stages|region|` +
		`usage|used|details|description|symbol|last_?(4|four))$|rate_?limit|^access_control_|(^|_)(eos|bos|pad|unk|stop)_tokens?$`)
	// linkName matches fields that say where a secret is. Inside a secret, a link may be the secret itself.
	linkName = lazy.Regexp(`_(url|uri|endpoint|path|file|ref|address)$`)
	// plainKeyName matches keys that only identify something.
	plainKeyName = lazy.Regexp(`(^|_)(public|pub|publishable|idempotency|dedup\w*|unique|partition|sort|range|hash|row|foreign|cache|object|` +
		`file|s3|routing|message|start|evaluated|last|next|page|parameter|header)_key$`)
	// digitsName matches the only fields whose numbers are secrets. Other numbers are counts, such as max_tokens.
	digitsName = lazy.Regexp(`^token$|(^|_)(password|passcode|pin|t?otp)$`)

	// A label says what the field beside it holds, as in {"name": "DB_PASSWORD", "value": "…"}.
	labelName   = lazy.Regexp(`^(parameter_|header_)?(name|key)$|^(id|type|kind|field|label|object|key_name)$`)
	secretLabel = lazy.Regexp(`^SecureString$|/secrets/|^key\d$`)
	contentName = lazy.Regexp(`^(parameter_|header_)?values?$|^(data|payload)$`)
	// jwkPrivate matches the private parts of a JSON Web Key.
	jwkPrivate = lazy.Regexp(`^(d|p|q|dp|dq|qi|k)$`)

	wordStart = lazy.Regexp(`([a-z\d])([A-Z])|([A-Z])([A-Z][a-z]{2})`)
	separator = lazy.Regexp(`[^a-z\d]+`)
	timestamp = lazy.Regexp(`^\d{4}-\d\d-\d\d([T ][\d:.]+ ?(Z|UTC|[+-][\d:]+)?)?$`)
	decimal   = lazy.Regexp(`^-?\d+(\.\d+)?$`)
	longWord  = lazy.Regexp(`^[\w+/=.-]{20,}$`)
	// bareKey is stricter than longWord, because a field named key often has a path or a UUID.
	bareKey = lazy.Regexp(`^(\w{32,}|[\w+/]{40,}==?)$`)
	ownMark = lazy.Regexp(`^\[secret\.[^\]]+\]$`)
)

const pemLabel = `[A-Z\d +]*PRIVATE[ +]KEY[A-Z +]*-----`

// These match secrets under any name. The first group that has matched is the secret.
var (
	privateKey = lazy.Regexp(`(-----BEGIN` + pemLabel + `(?s:.*?)(?:-----END` + pemLabel + `|$))`)
	credential = lazy.Regexp(`://[^\s/:@"']*:([^\s/@"']+)@|://([\w-]{20,})@|\bBearer ([\w.~+/=-]{16,})|\b(eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]+)|` +
		`(?:hooks\.slack\.com/services|discord\.com/api/webhooks)/([\w/-]{16,})|` +
		`\b((?:[sr]k_(?:live|test)_|whsec_|sk-(?:ant|proj|admin|svcacct|or)-|gh[opsur]_|github_pat_|glpat-|xox[abprs]-|AIza|hvs\.)[\w-]{16,})|` +
		`\b((?:sk-|ek_|hf_|npm_|shp(?:at|ss)_|glsa_)[A-Za-z\d]{28,}\w*)`)
)

// spelled returns a name in lower case, with an underscore between its words.
func spelled(name string) string {
	name = strings.ToLower(wordStart.ReplaceAllString(name, "$1${3}_$2$4"))
	return strings.Trim(separator.ReplaceAllString(name, "_"), "_")
}

// squeezed returns the same text for all spellings of a name.
func squeezed(name string) string { return strings.ReplaceAll(spelled(name), "_", "") }

func classOf(words string) class {
	numberless := strings.TrimRight(words, "_0123456789")
	switch {
	case pagingName.MatchString(numberless):
		return paging
	case likelyName.MatchString(numberless):
		return likely
	case secretName.MatchString(numberless) && !aboutName.MatchString(words) && !linkName.MatchString(words):
		return secret
	}
	return ordinary
}

func looksRandom(value []byte) bool {
	return longWord.Match(value) && bytes.ContainsAny(value, "0123456789")
}

// isHarmless reports whether a value is not a secret, whatever its name. A stream has stand-ins that are cut or padded.
func isHarmless(value string) bool {
	value = strings.TrimSpace(value)
	return strings.HasPrefix(Redacted, value) || value == "0" || value == hexStandIn || value == "true" || value == "false" ||
		value == "null" || timestamp.MatchString(value) || ownMark.MatchString(value)
}
