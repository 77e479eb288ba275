//go:build !wasip1

package guesthttp

import "net/http"

func route(*http.Transport) {}
