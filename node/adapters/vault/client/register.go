// Registers in version 2 of the key-value secrets engine.

package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

type operation struct {
	Key             string
	Value, From, To json.RawMessage
}

// A secret holds its value as JSON text.
type secret struct {
	Data     struct{ Value string }
	Metadata struct{ Version int }
}

func put(ctx context.Context, node, key string, value []byte, options Fields) error {
	fields := Fields{"data": Fields{"value": string(value)}, "options": options}
	_, err := exchange(ctx, node, "kv/data/"+url.PathEscape(key), fields)
	return err
}

func get(ctx context.Context, node, key string) (secret, error) {
	// The active node serves reads locally, even if it was deposed during a pause. A preceding
	// write confirms that it still leads.
	if *fenceReads {
		if _, err := exchange(ctx, node, "cubbyhole/fence", Fields{"value": 0}); err != nil {
			return secret{}, Refuse(Unavailable, "%v", err)
		}
	}
	var found struct{ Data secret }
	err := call(ctx, node, "kv/data/"+url.PathEscape(key), nil, &found)
	// A mount that is not loaded also gives 404, but with a message.
	if isResponse(err, http.StatusNotFound, `"errors":[]`) {
		return secret{}, Refuse(KeyDoesNotExist, "no such key")
	} else if err != nil {
		return secret{}, Refuse(Unavailable, "%v", err)
	}
	return found.Data, nil
}

func read(ctx context.Context, node string, op operation) (Fields, error) {
	found, err := get(ctx, node, op.Key)
	return Fields{"value": json.RawMessage(found.Data.Value)}, err
}

func write(ctx context.Context, node string, op operation) (Fields, error) {
	return nil, put(ctx, node, op.Key, op.Value, Fields{})
}

func cas(ctx context.Context, node string, op operation) (Fields, error) {
	found, err := get(ctx, node, op.Key)
	if err != nil {
		return nil, err
	}
	if found.Data.Value != string(op.From) {
		return nil, Refuse(PreconditionFailed, "another value")
	}
	err = put(ctx, node, op.Key, op.To, Fields{"cas": found.Metadata.Version})
	if isResponse(err, http.StatusBadRequest, "did not match the current version") {
		return nil, Refuse(TxnConflict, "another version")
	}
	return nil, err
}
