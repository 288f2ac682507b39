{{/* cluster.yaml, and the memory that its settings need. */}}

{{/* All of the file but the nodes. */}}
{{- define "insi.settings" -}}
{{- range list "nodes" "defaultLeader" "dataDir" "runDir" "shmDir" "confine" "tls" "instanceSecret" "instanceSecretFile" "rootPrefix" "rootPrefixFile" }}
{{- if hasKey ($.Values.config | default dict) . }}
{{- fail (printf "config.%s: the chart sets this itself; see values.yaml" .) }}
{{- end }}
{{- end }}
{{- /* A pod would refuse this only after its predecessor has stopped. */}}
{{- if eq (lower (toString ((.Values.config).raft).reads)) "lease" }}
{{- fail "config.raft.reads: 'lease' lets a paused machine return old data; delete this value, or write unsafe-lease if your machines never pause" }}
{{- end -}}
instanceSecretFile: /etc/insi-secret/instanceSecret
rootPrefixFile: /etc/insi-secret/rootPrefix
defaultLeader: {{ include "insi.fullname" . }}-0
dataDir: /var/lib/insi
# Not in dataDir, where a long name would make the paths of sockets too long.
runDir: /run/insi
{{- /* Only if it is on, because older images refuse the setting. */}}
{{- if .Values.confine }}
confine: true
{{- end }}
{{- if (.Values.tls).existingSecret }}
tls:
  cert: /etc/insi-tls/tls.crt
  key: /etc/insi-tls/tls.key
  ca: /etc/insi-tls/ca.crt
  {{- /* Only if it is off, because older images refuse the setting. */}}
  {{- if eq (toString .Values.tls.autoReload) "false" }}
  autoReload: false
  {{- end }}
{{- end }}
{{- with .Values.config }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "insi.config" -}}
{{ include "insi.settings" . }}
nodes:
{{- range until (int .Values.replicas) }}
  {{- $node := printf "%s-%d" (include "insi.fullname" $) . }}
  {{ $node }}:
    raftBinding: "{{ $.Values.bindAddress }}:2222"
    raftAddress: {{ $node }}.{{ include "insi.nodesDomain" $ }}:2222
    httpBinding: "{{ $.Values.bindAddress }}:8443"
    httpAddress: {{ $node }}.{{ include "insi.nodesDomain" $ }}:8443
    adminBinding: "{{ $.Values.bindAddress }}:9100"
{{- end }}
{{- end }}

{{/* A size in MiB. Takes the name of the value, the value, its default, and what the units k, M, G
and T without an "i" count in: 1000 for Kubernetes, 1024 for INSI. */}}
{{- define "insi.mebibytes" -}}
{{- $size := kindIs "invalid" .size | ternary .default .size }}
{{- $text := kindIs "string" $size | ternary (toString $size) (toString (int64 $size)) }}
{{- $number := regexFind "^[0-9]+(\\.[0-9]+)?" $text }}
{{- $unit := trimPrefix $number $text | trim | upper | trimSuffix "B" }}
{{- $powers := dict "" 0 "K" 1 "M" 2 "G" 3 "T" 4 }}
{{- if not (and $number (hasKey $powers (trimSuffix "I" $unit))) }}
{{- fail (printf "%s must be a size, not '%s'" .name $text) }}
{{- end }}
{{- $bytes := float64 $number }}
{{- range until (get $powers (trimSuffix "I" $unit)) }}
{{- $bytes = mulf $bytes (hasSuffix "I" $unit | ternary 1024 $.base) }}
{{- end }}
{{- divf $bytes 1048576 }}
{{- end }}

{{/* The size of the memory volume in MiB, by the rules of docs/operations/capacity.md. Fails if the
memory limit cannot hold cache, queues and events. Storage takes only the memory that they leave. */}}
{{- define "insi.tmpfsMebibytes" -}}
{{- $config := .Values.config | default dict }}
{{- $cache := include "insi.mebibytes" (dict "name" "config.cache.maxBytes" "base" 1024 "size" ($config.cache).maxBytes "default" "256MiB") }}
{{- $events := include "insi.mebibytes" (dict "name" "config.events.retention" "base" 1024 "size" ($config.events).retention "default" "64MiB") }}
{{- $watch := include "insi.mebibytes" (dict "name" "config.watch.retention" "base" 1024 "size" ($config.watch).retention "default" "64MiB") }}
{{- $storage := 1024 }}
{{- if ne (toString ($config.storage).maxMemory) "auto" }}
{{- $storage = include "insi.mebibytes" (dict "name" "config.storage.maxMemory" "base" 1024 "size" ($config.storage).maxMemory "default" "1GiB") }}
{{- else if ((.Values.resources).limits).memory }}
{{- $limit := include "insi.mebibytes" (dict "name" "resources.limits.memory" "base" 1000 "size" .Values.resources.limits.memory) }}
{{- $storage = maxf $storage (divf $limit 3) }}
{{- else }}
{{- fail "config.storage.maxMemory: auto needs resources.limits.memory, because it is a third of that limit. Set the limit, or give a size" }}
{{- end }}
{{- $sum := addf (divf $cache 0.6) (mulf $events 2) (divf $watch 8) 34 }}
{{- /* Events get at most a quarter of the volume. */}}
{{- $tmpfs := maxf $sum (mulf $events 8) | ceil | int }}
{{- /* The processes take 40 MiB, and requests an eighth of the limit, up to 512 MiB. */}}
{{- $needed := minf (divf (add $tmpfs 40) 0.875) (add $tmpfs 40 512) | ceil }}
{{- with ((.Values.resources).limits).memory }}
{{- $limit := include "insi.mebibytes" (dict "name" "resources.limits.memory" "base" 1000 "size" .) }}
{{- if lt (float64 $limit) $needed }}
{{- fail (printf "resources.limits.memory must be at least %dMi, because cache, queues and events need a memory volume of %dMi. Raise it, or lower config.cache.maxBytes or config.events.retention" (int $needed) $tmpfs) }}
{{- end }}
{{- end }}
{{- addf $tmpfs $storage | ceil | int }}
{{- end }}
