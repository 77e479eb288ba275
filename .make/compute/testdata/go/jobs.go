// The jobs in Go. A message is "JOB COUNT KEY", and its result a checksum of what the job made.
package main

import (
	"bytes"
	"compress/gzip"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"html/template"
	"image"
	"image/jpeg"
	"io"
	"regexp"
	"strconv"
	"strings"
)

type item struct {
	SKU, Name string
	Qty       int
	Price     float64
}

var (
	items = func() (items []item) {
		for i := range 100 {
			items = append(items, item{fmt.Sprint("sku-", i), fmt.Sprintf("Item <%d> & more", i), i%7 + 1, 3.5 + float64(i)})
		}
		return items
	}()
	text  = must(json.Marshal(items))
	large = bytes.Repeat(text, 200)[:1<<20]
	word  = regexp.MustCompile(`[a-zA-Z]+`)
	page  = template.Must(template.New("").Parse(
		`{{range .}}<tr><td>{{.Name}}</td><td>{{printf "%.2f" .Price}}</td></tr>{{end}}`))
)

var jobs = map[string]func(out *bytes.Buffer, key string){
	"json": func(out *bytes.Buffer, _ string) {
		var parsed []item
		check(json.Unmarshal(text, &parsed))
		check(json.NewEncoder(out).Encode(parsed))
	},
	"template": func(out *bytes.Buffer, _ string) { check(page.Execute(out, items)) },
	"regexp": func(out *bytes.Buffer, _ string) {
		counts := map[string]int{}
		for _, w := range word.FindAllString(string(text), -1) {
			counts[w]++
		}
		fmt.Fprint(out, counts)
	},
	"image": func(out *bytes.Buffer, _ string) {
		picture := &image.RGBA{Pix: large, Stride: 4 * 128, Rect: image.Rect(0, 0, 128, 128)}
		check(jpeg.Encode(out, picture, nil))
		out.Write(must(jpeg.Decode(out)).(*image.YCbCr).Y)
	},
	"gzip": func(out *bytes.Buffer, _ string) {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		must(w.Write(large))
		check(w.Close())
		fmt.Fprint(out, must(io.Copy(io.Discard, must(gzip.NewReader(&packed))))) // the reader compares the CRC
	},
	"sha256": func(out *bytes.Buffer, _ string) { fmt.Fprint(out, sha256.Sum256(large)) },
	"signature": func(out *bytes.Buffer, key string) {
		private := must(x509.ParsePKCS8PrivateKey(must(base64.StdEncoding.DecodeString(key))))
		digest := sha256.Sum256(text)
		out.Write(must(rsa.SignPKCS1v15(nil, private.(*rsa.PrivateKey), crypto.SHA256, digest[:])))
	},
}

// The packages fill their caches at the first use, which would count in every message with fresh memory.
func init() {
	work("json 1 -")
	work("template 1 -")
}

func work(message string) string {
	fields := strings.Fields(message)
	var out bytes.Buffer
	for range must(strconv.Atoi(fields[1])) {
		out.Reset()
		jobs[fields[0]](&out, fields[2])
	}
	return fmt.Sprint(crc32.ChecksumIEEE(out.Bytes()))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
