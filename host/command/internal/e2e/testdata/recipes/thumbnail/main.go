// Thumbnail fetches a picture, makes it smaller, and uploads the result.
package main

import (
	"bytes"
	"fmt"
	"image"
	"image/color"
	_ "image/gif"
	"image/jpeg"
	_ "image/png"

	"handler/guesthand"
)

func main() {} // needed by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	var job struct{ From, To string }
	if err := m.JSON(&job); err != nil {
		return err
	}
	original, err := fetch(guesthand.Request{URL: job.From})
	if err != nil {
		return err
	}
	picture, _, err := image.Decode(bytes.NewReader(original))
	if err != nil {
		return guesthand.Permanent(fmt.Errorf("decode %s: %w", job.From, err))
	}
	var small bytes.Buffer
	if err := jpeg.Encode(&small, shrink(picture, 320), nil); err != nil {
		return err
	}
	_, err = fetch(guesthand.Request{Method: "PUT", URL: job.To, Body: small.Bytes()})
	return err
}

// fetch returns the body of a response. If the server is busy, the message runs again when the server says.
func fetch(r guesthand.Request) ([]byte, error) {
	response, err := guesthand.Fetch(r)
	if err != nil {
		return nil, err
	}
	return response.Body, response.Err()
}

// shrink makes a picture at most width pixels wide. Each new pixel is the average of the pixels that it replaces.
func shrink(from image.Image, width int) image.Image {
	b := from.Bounds()
	if b.Dx() <= width {
		return from
	}
	height := max(1, b.Dy()*width/b.Dx())
	to := image.NewRGBA(image.Rect(0, 0, width, height))
	for y := range height {
		for x := range width {
			to.Set(x, y, average(from, image.Rect(x*b.Dx()/width, y*b.Dy()/height,
				(x+1)*b.Dx()/width, (y+1)*b.Dy()/height).Add(b.Min)))
		}
	}
	return to
}

func average(from image.Image, part image.Rectangle) color.Color {
	var r, g, b, n uint64
	for y := part.Min.Y; y < part.Max.Y; y++ {
		for x := part.Min.X; x < part.Max.X; x++ {
			red, green, blue, _ := from.At(x, y).RGBA()
			r, g, b, n = r+uint64(red), g+uint64(green), b+uint64(blue), n+1
		}
	}
	return color.RGBA64{uint16(r / n), uint16(g / n), uint16(b / n), 0xffff}
}
