package admin

import (
	"cmp"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// object is a JSON object of the OpenAPI document.
type object = map[string]any

var pathParameter = lazy.Regexp(`\{(\w+)\}`)

// openAPI handles GET /v1/openapi.json.
func (s *Server) openAPI(w http.ResponseWriter, _ *http.Request) {
	routes := s.routes()
	types := newSchemas(routes)
	paths := map[string]object{}
	for _, rt := range routes {
		method, path, _ := strings.Cut(strings.NewReplacer("{$}", "", "...", "").Replace(rt.Pattern), " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = describe(rt.Route, path, types)
	}
	s.answer(w, http.StatusOK, object{
		"openapi": "3.1.0",
		"info": object{"title": "guesthand", "version": "1",
			"description": "A token needs one of an operation's x-roles; operate and inspect include read. Answers may get more fields."},
		"paths":    paths,
		"security": []object{{"token": []string{}}},
		"components": object{"schemas": types.named,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
	})
}

func describe(op api.Route, path string, types schemas) object {
	status := cmp.Or(op.Status, http.StatusOK)
	responses := object{
		strconv.Itoa(status): object{"description": http.StatusText(status), "content": types.content(op.Answer)},
		"default":            object{"description": "An error", "content": types.content(errorResponse{})},
	}
	if _, isProbe := op.Answer.(probeAnswer); isProbe {
		responses["503"] = object{"description": "The check has failed", "content": types.content(op.Answer)}
	}
	described := object{"operationId": op.ID, "summary": op.Summary, "x-roles": op.Roles.Names(),
		"parameters": describeParameters(op.Operation, path), "responses": responses}
	if op.Body != nil {
		described["requestBody"] = object{"content": types.content(op.Body)}
	}
	if op.Roles == api.Public {
		described["security"] = []object{}
	}
	return described
}

func describeParameters(op api.Operation, path string) []object {
	all := []object{}
	for _, match := range pathParameter.FindAllStringSubmatch(path, -1) {
		all = append(all, object{"name": match[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for word := range strings.FieldsSeq(op.Parameters) {
		name, required := strings.CutSuffix(word, "!")
		p := cmp.Or(op.Own[name], parameters[name])
		all = append(all, object{"name": name, "in": p.In, "required": required, "description": p.Description, "schema": object{"type": p.Kind}})
	}
	return all
}

func (all schemas) content(body any) object {
	if names, ok := body.(api.FileForm); ok {
		files := object{}
		for _, name := range names {
			files[name] = object{"type": "string", "format": "binary"}
		}
		return object{"multipart/form-data": object{"schema": object{"type": "object", "properties": files, "required": names[len(names)-1:]}}}
	}
	if kind, ok := body.(api.Media); ok {
		return object{string(kind): object{"schema": object{"type": "string"}}}
	}
	return object{"application/json": object{"schema": all.of(reflect.TypeOf(body))}}
}
