package admin

import (
	"cmp"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// object is a JSON object of the OpenAPI document.
type object = map[string]any

// operation describes a route for the OpenAPI document. Its roles come from the route.
type operation struct {
	id, summary string
	parameters  string // names in the table of parameters, with spaces between them and "!" after a required one
	// body and answer are a value of the type in JSON, or a media type. body is nil if there is none.
	body, answer any
	status       int // of a success; 0: 200
}

// media is the type of a body that is not JSON.
type media string

// fileForm is a body of the type multipart/form-data. It lists the names of its files in their order. Only the last is required.
type fileForm []string

// parameter is a part of the query, or a header.
type parameter struct{ in, kind, description string }

var pathParameter = lazy.Regexp(`\{(\w+)\}`)

// openAPI handles GET /v1/openapi.json.
func (s *Server) openAPI(w http.ResponseWriter, _ *http.Request) {
	types := schemas{}
	paths := map[string]object{}
	for _, rt := range s.routes() {
		method, path, _ := strings.Cut(strings.NewReplacer("{$}", "", "...", "").Replace(rt.pattern), " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = operations[rt.pattern].describe(path, rt.roles, types)
	}
	s.answer(w, http.StatusOK, object{
		"openapi": "3.1.0",
		"info": object{"title": "guesthand", "version": "1",
			"description": "A token needs one of an operation's x-roles; operate and inspect include read. Answers may get more fields."},
		"paths":    paths,
		"security": []object{{"token": []string{}}},
		"components": object{"schemas": types,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
	})
}

func (op operation) describe(path string, roles role, types schemas) object {
	status := cmp.Or(op.status, http.StatusOK)
	responses := object{
		strconv.Itoa(status): object{"description": http.StatusText(status), "content": types.content(op.answer)},
		"default":            object{"description": "An error", "content": types.content(errorResponse{})},
	}
	if _, isProbe := op.answer.(probeAnswer); isProbe {
		responses["503"] = object{"description": "The check has failed", "content": types.content(op.answer)}
	}
	described := object{"operationId": op.id, "summary": op.summary, "x-roles": roles.names(),
		"parameters": op.describeParameters(path), "responses": responses}
	if op.body != nil {
		described["requestBody"] = object{"content": types.content(op.body)}
	}
	if roles == public {
		described["security"] = []object{}
	}
	return described
}

func (op operation) describeParameters(path string) []object {
	all := []object{}
	for _, match := range pathParameter.FindAllStringSubmatch(path, -1) {
		all = append(all, object{"name": match[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for word := range strings.FieldsSeq(op.parameters) {
		name, required := strings.CutSuffix(word, "!")
		p := parameters[name]
		all = append(all, object{"name": name, "in": p.in, "required": required, "description": p.description, "schema": object{"type": p.kind}})
	}
	return all
}

func (all schemas) content(body any) object {
	if names, ok := body.(fileForm); ok {
		files := object{}
		for _, name := range names {
			files[name] = object{"type": "string", "format": "binary"}
		}
		return object{"multipart/form-data": object{"schema": object{"type": "object", "properties": files, "required": names[len(names)-1:]}}}
	}
	if kind, ok := body.(media); ok {
		return object{string(kind): object{"schema": object{"type": "string"}}}
	}
	return object{"application/json": object{"schema": all.of(reflect.TypeOf(body))}}
}
