{{/*
Fails an upgrade that would take away the majority. Takes the root and the checksum of the new pods.

With `podManagementPolicy: Parallel`, Kubernetes deletes surplus pods at once. Then it restarts the outdated ones from
the highest number down, and waits only for pods with higher numbers; disruption budgets do not apply. So while it
restarts a pod, the surplus pods and the unready ones with lower numbers are down too.

Only a voter with a majority is ready. So a surplus pod that is ready is still a member, and if no pod is ready, there
is no majority to lose. That is also the case at an installation, and in `helm template`, where `lookup` finds nothing.
*/}}
{{- define "distributed.checkMajority" }}
{{- $root := first . }}
{{- $checksum := last . }}
{{- $replicas := int $root.Values.replicas }}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $root.Release.Name }}
{{- $unready := list }}
{{- $surplus := list }}
{{- $downAtRestart := 0 }}
{{- range $index := until (int (max $replicas (dig "spec" "replicas" 0 $set))) }}
  {{- $name := printf "%s-%d" $root.Release.Name (add1 $index) }}
  {{- $pod := lookup "v1" "Pod" $root.Release.Namespace $name }}
  {{- $isReady := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") }}
      {{- $isReady = not $pod.metadata.deletionTimestamp }}
    {{- end }}
  {{- end }}
  {{- if ge $index $replicas }}
    {{- if $isReady }}
      {{- $surplus = append $surplus $name }}
    {{- end }}
  {{- else if not $isReady }}
    {{- $unready = append $unready $name }}
  {{- else if not (or $root.Values.manualUpdate (eq $checksum (dig "metadata" "annotations" "checksum/pod" "" $pod))) }}
    {{- $downAtRestart = add1 (len $unready) }}
  {{- end }}
{{- end }}
{{- $members := add $replicas (len $surplus) }}
{{- $left := sub $replicas (max $downAtRestart (empty $surplus | ternary 0 (len $unready))) }}
{{- if le (mul 2 $left) $members }}
  {{- $text := printf "this upgrade takes away the majority: it would leave %d of %d nodes." $left $members }}
  {{- with $surplus }}
    {{- $text = printf "%s Still members: %s. Run `distributed cluster remove` for each, and wait until it is unready." $text (join ", " .) }}
  {{- end }}
  {{- with $unready }}
    {{- $text = printf "%s Not ready: %s. Wait for each; if one needs the new settings, add --set manualUpdate=true, and delete its pod." $text (join ", " .) }}
  {{- end }}
  {{- fail $text }}
{{- end }}
{{- end }}
