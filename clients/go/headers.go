package insi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"
)

const (
	maxHeaders         = 32
	maxHeaderNameBytes = 128
	maxHeadersBytes    = 8192
)

// Headers are up to 32 texts that stay with a job. A name has 1 to 128 bytes, and names and values
// have up to 8 KiB together. All are UTF-8.
type Headers map[string]string

// HeadersOption is nil or [Headers]. A field of that type itself would keep programs from comparing
// their options.
type HeadersOption interface{ headers() Headers }

func (h Headers) headers() Headers { return h }

func headersOf(option HeadersOption) Headers {
	if option == nil {
		return nil
	}
	return option.headers()
}

func (h Headers) fit() bool {
	total := 0
	for name, value := range h {
		if name == "" || len(name) > maxHeaderNameBytes || strings.Contains(name, "\x00") ||
			!utf8.ValidString(name) || !utf8.ValidString(value) {
			return false
		}
		total += len(name) + len(value)
	}
	return len(h) <= maxHeaders && total <= maxHeadersBytes
}

func (h Headers) check() error {
	if h.fit() {
		return nil
	}
	return fmt.Errorf("%w: the headers must be UTF-8, with at most %d names of 1 to %d bytes without NUL, and at most %d bytes with their values",
		ErrBadRequest, maxHeaders, maxHeaderNameBytes, maxHeadersBytes)
}

// withContext returns a copy with as much of the span's context as fits, or nil if that adds nothing.
func (h Headers) withContext(span Span) Headers {
	merged := make(Headers, len(h)+1)
	maps.Copy(merged, h)
	span.Context(func(name, value string) {
		if _, isOwn := h[name]; !isOwn {
			if merged[name] = value; !merged.fit() {
				delete(merged, name)
			}
		}
	})
	if len(merged) == len(h) {
		return nil
	}
	return merged
}

// withHeaders adds headers, unless there are none.
func (f fields) withHeaders(h Headers) fields {
	if len(h) > 0 {
		f["headers"] = h
	}
	return f
}

// writeTraced sends build(isTraced), and then build(false) if the context of the trace may be refused.
// shared is nil unless the write may take the place of another.
func (c *Client) writeTraced(ctx context.Context, isTraced bool, shared *ticket,
	build func(hasContext bool) (*request, error), result any) error {
	first, err := build(isTraced)
	if err != nil {
		return err
	}
	t := shared
	if t == nil && isTraced {
		t = new(ticket)
		defer t.close(c)
	}
	refusal := t.do(ctx, c, first, result)
	if !isTraced || refusal == nil || !mayBeDueToContext(refusal) {
		return refusal
	}
	plain, err := build(false)
	if err != nil {
		return err
	}
	// The cluster remembers some of these refusals, so KEY_REUSED alone does not mean a success.
	mayBeRemembered := shared == nil && !t.isInDoubt
	if err = t.do(ctx, c, plain, result); mayBeRemembered && t.wasReused {
		return refusal
	}
	return err
}

// mayBeDueToContext reports whether a refused write may succeed without the context of its trace.
// A proxy has a limit of its own, and may dislike a visitor's baggage.
func mayBeDueToContext(err error) bool {
	var refusal *Error
	if errors.As(err, &refusal) && refusal.Code == ErrBadResponse {
		return refusal.Status/100 == 4 && !isOutage(err)
	}
	return isAny(err, ErrBadRequest, ErrPayloadTooLarge, ErrQuotaExceeded, ErrStorageFull)
}
