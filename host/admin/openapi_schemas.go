package admin

import (
	"cmp"
	"encoding"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// schemas are the named schemas of the OpenAPI document. They come from the Go types that the routes read and write.
type schemas struct {
	names map[reflect.Type]string
	named map[string]object
}

func newSchemas(routes []route) schemas {
	all := schemas{maps.Clone(schemaNames), map[string]object{}}
	for _, rt := range routes {
		if rt.Schema != "" {
			all.names[reflect.TypeOf(rt.Answer)] = rt.Schema
		}
	}
	return all
}

// schemaNames lists the types that several operations share.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[api.Message]():        "Message",
	reflect.TypeFor[sent]():               "Sent",
	reflect.TypeFor[errorResponse]():      "Error",
	reflect.TypeFor[ledger.Row]():         "Run",
	reflect.TypeFor[drivers.DeadLetter](): "DeadLetter",
	reflect.TypeFor[worker.Waiting]():     "Waiting",
	reflect.TypeFor[host.Problem]():       "Problem",
	reflect.TypeFor[host.Batch]():         "Batch",
}

// ownJSON lists the fields of the types with a MarshalJSON method: their names, and a value of their type.
var ownJSON = map[reflect.Type]map[string]any{
	reflect.TypeFor[ledger.Row](): {
		"id key queue job name outcome cause error summary log settlement digest worker customer awaits tree alias result match": "",

		"attempt failures delays code delay_ms": 0,
		"cpu_ms":                                0.0,
		"started finished":                      &time.Time{},
		"result_base64":                         []byte{},
		"message":                               &ledger.Message{},
		"links":                                 &ledger.Links{},
	},
	reflect.TypeFor[ledger.Message](): {
		"payload": "", "payload_base64": []byte{}, "size": 0, "whole": false, "headers": drivers.Header{}, "withheld": []string{},
	},
	reflect.TypeFor[drivers.DeadLetter](): {
		"id entry job subject queue reason outcome cause digest worker payload": "",
		"failures delays stalls interruptions attempt replays":                  0,

		"enqueued died":  time.Time{},
		"headers":        drivers.Header{},
		"payload_base64": []byte{},
		"errors":         []drivers.RunError{},
	},
}

func (all schemas) of(t reflect.Type) object {
	if name, shared := all.names[t]; shared {
		all.named[name] = all.ofStruct(t)
		return object{"$ref": "#/components/schemas/" + name}
	}
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return object{"anyOf": []object{all.of(t.Elem()), {"type": "null"}}}
	case t == reflect.TypeFor[time.Time](), t == reflect.TypeFor[api.NotBefore]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[[]byte]():
		return object{"type": "string", "contentEncoding": "base64"}
	case kind == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case kind == reflect.Bool:
		return object{"type": "boolean"}
	case kind == reflect.Float64:
		return object{"type": "number"}
	case kind >= reflect.Int && kind <= reflect.Uint64:
		return object{"type": "integer"}
	case kind == reflect.Slice:
		return object{"type": "array", "items": all.of(t.Elem())}
	case kind == reflect.Map:
		return object{"type": "object", "additionalProperties": all.of(t.Elem())}
	case kind == reflect.Struct:
		return all.ofStruct(t)
	}
	return object{} // any value
}

func (all schemas) ofStruct(t reflect.Type) object {
	properties := object{}
	if fields, own := ownJSON[t]; own {
		for names, value := range fields {
			for name := range strings.FieldsSeq(names) {
				properties[name] = all.of(reflect.TypeOf(value))
			}
		}
		return object{"type": "object", "properties": properties}
	}
	required := []string{}
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || name == "-" {
			continue
		}
		name = cmp.Or(name, f.Name)
		properties[name] = all.of(f.Type)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	return object{"type": "object", "properties": properties, "required": required}
}
