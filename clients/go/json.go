package insi

// A program's data as JSON: events, signals, the results of steps, and jobs. All three libraries
// read the same texts.

import (
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// maxSafeInteger is the largest float64 that stands for only one integer.
const maxSafeInteger = 1<<53 - 1

const maxPlainDepth = 100 // deeper data may be a cycle, which the encoder reports

// The options keep the forms of encoding/json, in which steps' results are stored and programs
// decode events. The escapes for HTML are left out, because they count for the size limits.
var (
	plainOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(),
		jsontext.EscapeForHTML(false), jsontext.AllowInvalidUTF8(false))
	checkedOptions = jsonv2.JoinOptions(plainOptions,
		jsonv2.WithMarshalers(jsonv2.JoinMarshalers(
			jsonv2.MarshalToFunc(writeLargeFloat), jsonv2.MarshalToFunc(refuseOpaque))))
	dataOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(),
		jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(readLargeInteger)))
)

// marshal is like [json.Marshal], but returns ErrBadRequest for data that would lose its content.
func marshal(value any) ([]byte, error) {
	options := checkedOptions
	if isPlain(reflect.ValueOf(value), maxPlainDepth) {
		options = plainOptions
	}
	data, err := jsonv2.Marshal(value, options)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	return data, nil
}

// unmarshalData is like [json.Unmarshal], but an any gets a [json.Number] for an integer that a
// float64 would round.
func unmarshalData(data []byte, value any) error { return jsonv2.Unmarshal(data, value, dataOptions) }

func isLargeFloat(number float64) bool {
	size := math.Abs(number)
	return size > maxSafeInteger && size < 1e21
}

// writeLargeFloat writes an exponent, because readers take mere digits for an exact integer.
func writeLargeFloat(out *jsontext.Encoder, number float64) error {
	isQuoted, _ := jsonv2.GetOption(out.Options(), jsonv2.StringifyNumbers)
	if isLargeFloat(number) && !isQuoted {
		return out.WriteValue(strconv.AppendFloat(nil, number, 'e', -1, 64))
	}
	return errors.ErrUnsupported // json continues in its usual way
}

// refuseOpaque refuses a struct that would become {}, such as most errors, or lose a field of the
// program's own. It gets a pointer.
func refuseOpaque(out *jsontext.Encoder, pointer any) error {
	if _, isTx := pointer.(*Tx); isTx { // a step may return the end of its chain of calls
		return out.WriteToken(jsontext.Null)
	}
	shape := shapeOf(reflect.TypeOf(pointer).Elem())
	if shape.hasMethod || shape.usesOptions {
		return errors.ErrUnsupported
	}
	if shape.isOpaque {
		return errors.New("it has only unexported fields, which JSON leaves out")
	}
	if name := shape.lostField(reflect.ValueOf(pointer).Elem()); name != "" {
		return fmt.Errorf("JSON leaves out its unexported field %s; export it, or tag it `json:\"-\"`", name)
	}
	return errors.ErrUnsupported
}

// A shape is what JSON sees of a type.
type shape struct {
	hasMethod   bool  // with which a pointer to it writes its own text
	needsAddr   bool  // the type itself lacks that method
	usesOptions bool  // it has a method that gets the encoder
	isOpaque    bool  // it is a struct with only unexported fields
	hidesMethod bool  // of an embedded struct, whose fields JSON then writes instead
	fields      []int // of a struct
	hidden      []reflect.StructField
}

// lostField returns the name of a hidden field that is set, or "".
func (s *shape) lostField(value reflect.Value) string {
	for _, field := range s.hidden {
		if member, err := value.FieldByIndexErr(field.Index); err == nil && !member.IsZero() {
			return field.Name
		}
	}
	return ""
}

// hiddenFields returns the unexported fields that the program could export, and has not tagged "-".
func hiddenFields(kind reflect.Type) (hidden []reflect.StructField) {
	if _, isGenerated := reflect.PointerTo(kind).MethodByName("ProtoReflect"); isGenerated {
		return nil
	}
	var tagged []int // the index of the last such field, which those that it embeds follow
	for _, field := range reflect.VisibleFields(kind) {
		switch {
		case tagged != nil && len(field.Index) > len(tagged) && slices.Equal(field.Index[:len(tagged)], tagged):
		case field.Tag.Get("json") == "-":
			tagged = field.Index
		case !field.IsExported() && !field.Anonymous && field.Type.PkgPath() != "sync" && isOwnPackage(field.PkgPath):
			hidden = append(hidden, field)
		}
	}
	return hidden
}

func isOwnPackage(path string) bool {
	info, ok := debug.ReadBuildInfo()
	return path == "main" || ok && strings.HasPrefix(strings.TrimSuffix(path, "_test")+"/", info.Main.Path+"/")
}

var shapes sync.Map // for each reflect.Type

func shapeOf(kind reflect.Type) *shape {
	if known, ok := shapes.Load(kind); ok {
		return known.(*shape)
	}
	hasMethod := func(kind reflect.Type) bool {
		return kind.Implements(reflect.TypeFor[json.Marshaler]()) ||
			kind.Implements(reflect.TypeFor[encoding.TextMarshaler]()) ||
			kind.Implements(reflect.TypeFor[encoding.TextAppender]())
	}
	pointer := reflect.PointerTo(kind)
	s := &shape{hasMethod: hasMethod(pointer), needsAddr: !hasMethod(kind),
		usesOptions: pointer.Implements(reflect.TypeFor[jsonv2.MarshalerTo]())}
	if kind.Kind() == reflect.Struct {
		s.isOpaque, s.hidden = kind.Size() > 0, hiddenFields(kind)
		for i := range kind.NumField() {
			if field := kind.Field(i); field.IsExported() || field.Anonymous {
				embedsMethod := field.Anonymous && (hasMethod(field.Type) || hasMethod(reflect.PointerTo(field.Type)))
				s.hidesMethod = s.hidesMethod || embedsMethod
				if s.isOpaque = false; field.Tag.Get("json") != "-" {
					s.fields = append(s.fields, i)
				}
			}
		}
	}
	shapes.Store(kind, s)
	return s
}

// isPlain reports whether checkedOptions, which take several times as long, would change nothing.
// In doubt it is false.
func isPlain(value reflect.Value, depth int) bool {
	if depth == 0 {
		return false
	}
	switch value.Kind() {
	case reflect.Invalid:
		return true
	case reflect.Pointer, reflect.Interface:
		return isPlain(value.Elem(), depth-1)
	}
	var fields []int
	if kind := value.Type(); kind.Kind() == reflect.Struct || kind.PkgPath() != "" { // others have no methods
		shape := shapeOf(kind)
		if shape.hasMethod && !shape.usesOptions && (value.CanAddr() || !shape.needsAddr) {
			return true
		}
		if fields = shape.fields; shape.isOpaque || shape.usesOptions || shape.hidesMethod || shape.lostField(value) != "" {
			return false
		}
	}
	switch value.Kind() {
	case reflect.Float64:
		return !isLargeFloat(value.Float())
	case reflect.Struct:
		return !slices.ContainsFunc(fields, func(i int) bool { return !isPlain(value.Field(i), depth-1) })
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && value.Type().Elem() != reflect.TypeFor[byte](); i++ {
			if !isPlain(value.Index(i), depth-1) {
				return false
			}
		}
	case reflect.Map:
		for entry := value.MapRange(); entry.Next(); {
			if !isPlain(entry.Value(), depth-1) {
				return false
			}
		}
	}
	return true
}

func readLargeInteger(in *jsontext.Decoder, out *any) error {
	if in.PeekKind() != '0' || reflect.ValueOf(*out).Kind() == reflect.Pointer {
		return errors.ErrUnsupported
	}
	value, err := in.ReadValue()
	if err != nil {
		return err
	}
	text := string(value)
	number, err := strconv.ParseFloat(text, 64)
	if math.Abs(number) > maxSafeInteger && !strings.ContainsAny(text, ".eE") {
		*out = json.Number(text)
		return nil
	}
	*out = number
	return err
}
