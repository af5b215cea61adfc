version: v2
clean: true
inputs:
  - directory: ../../proto
    paths: [../../proto/oms/v1]
plugins:
  - local: protoc-gen-es
    out: generated
    opt: [target=ts]
