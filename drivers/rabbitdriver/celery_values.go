package rabbitdriver

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/celery"
)

// On the broker, the headers in celery.Values have AMQP's own types, as Celery expects.

// valuesOf returns the text of the header celery.Values, or "" if no header needs it.
func valuesOf(h amqp.Table) string {
	values := amqp.Table{}
	for name, v := range h {
		if _, text := v.(string); text || !isCopied(name) || celery.HasKnownType(name) {
			continue
		}
		if limits, ok := v.([]any); ok && name == "timelimit" && slices.Equal(limits, []any{nil, nil}) {
			continue
		}
		values[name] = v
	}
	if len(values) == 0 {
		return ""
	}
	return textOf(toCeleryJSON(values))
}

// toCeleryJSON gives the values that JSON lacks the form that they have in a task's arguments.
func toCeleryJSON(v any) any {
	switch v := v.(type) {
	case time.Time:
		return amqp.Table{"__type__": "datetime", "__value__": textOf(v)}
	case amqp.Decimal:
		return amqp.Table{"__type__": "decimal", "__value__": textOf(v)}
	case []byte:
		return amqp.Table{"__type__": "base64", "__value__": v}
	case float32, float64:
		if text := textOf(v); !json.Valid([]byte(text)) { // NaN or infinite
			return text
		}
	case amqp.Table:
		return convertTable(v, toCeleryJSON)
	case []any:
		return convertList(v, toCeleryJSON)
	}
	return v
}

// applyValues replaces the header celery.Values with the headers in it. One that is not JSON stays for the handler to refuse.
func applyValues(h amqp.Table) {
	var values map[string]any
	decoder := json.NewDecoder(strings.NewReader(textOf(h[celery.Values])))
	decoder.UseNumber()
	if decoder.Decode(&values) != nil {
		return
	}
	delete(h, celery.Values)
	for name, v := range values {
		if isCopied(name) && !celery.IsOfHost(name) && len(name) <= maxShort { // a handler may not set the others
			h[name] = fromCeleryJSON(v)
		}
	}
}

func fromCeleryJSON(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		if f, err := v.Float64(); err == nil {
			return f
		}
		return v.String()
	case map[string]any:
		if v["__type__"] == "datetime" {
			if at, err := time.Parse(time.RFC3339, textOf(v["__value__"])); err == nil {
				return at
			}
		}
		for name := range v {
			if len(name) > maxShort { // AMQP cannot write it
				return textOf(amqp.Table(v))
			}
		}
		return convertTable(v, fromCeleryJSON)
	case []any:
		return convertList(v, fromCeleryJSON)
	}
	return v
}

func convertTable(t amqp.Table, convert func(any) any) amqp.Table {
	out := make(amqp.Table, len(t))
	for name, v := range t {
		out[name] = convert(v)
	}
	return out
}

func convertList(list []any, convert func(any) any) []any {
	out := make([]any, len(list))
	for i, v := range list {
		out[i] = convert(v)
	}
	return out
}
