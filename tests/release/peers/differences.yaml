# The intended differences between Sampan and each peer. Beside its reason, an entry has a pattern for the report of a difference.

# `refuses` and `accepts` say what Sampan does. A report has the edit and, on a second line, the message of the server that refuses it.
kube-apiserver:
  - reason: Sampan does not support the field or the value, and refuses it instead of ignoring it.
    refuses: 'is not supported|is empty: leave it out.*strict-validation|Recycle'

  - reason: No object can have the name or the kind that the reference gives.
    refuses: '(claimName|volumeName|dataSource(Ref)?(\.\w+)?|SecretRef\.name(space)?|scaleTargetRef\.(kind|apiVersion)): '

  - reason: The value is outside of what its field can mean, so it could never work.
    refuses: '(devicePath|medium|[nN]odePort|ports\[\d+\]\.port|localhostProfile|tolerance|revisionHistoryLimit|tls\[\d+\]\.hosts\[\d+\]): '

  - reason: The pods or claims that a controller makes of this template would be invalid.
    refuses: 'StatefulSet .*(hostname|subdomain|volumeClaimTemplates\[\d+\]\.metadata\.(labels|name)): '

  - reason: The limit or quota would have no effect, since nothing counts this resource there.
    refuses: '(LimitRange|ResourceQuota) .*(does not apply to|is not counted|is negative|is not one of Container)'

  - reason: Nodes measure only cpu and memory, and a target has one amount.
    refuses: 'HorizontalPodAutoscaler .*(is not one of cpu, memory|expected one of them)'

  - reason: A term without requirements matches no node, so no pod could use the volume.
    refuses: 'PersistentVolume .*nodeSelectorTerms\[\d+\]: '

  - reason: The rules of an init container need its own restart policy, as those of other containers do.
    refuses: 'initContainers\[\d+\]\.restartPolicyRules = '

  - reason: Of two variables with one name, an expression could read only one.
    refuses: 'spec\.variables: Duplicate'

  - reason: An object needs a name. Kubernetes makes one up for a LimitRange.
    refuses: 'LimitRange .*name or generateName'

  - reason: Sampan stores no priority, token volume or default tolerations in a pod, so a patch of them is another change here.
    refuses: 'update Pod \w+: spec\.(priority|preemptionPolicy|serviceAccount) '
    accepts: 'update Pod \w+: spec(\.\w+\[\d+\]\.volumeMounts|\.volumes|\.tolerations) '

  - reason: Sampan adds a Job's selector and labels when it creates the pods, and an update keeps the stored selector.
    refuses: 'update Job \w+: spec\.manualSelector'
    accepts: 'update Job \w+: spec\.(selector|template\.metadata)'

  - reason: Sampan takes the cluster IP from either of its two fields, and an update keeps the stored one.
    accepts: 'Service \w+: spec\.clusterIPs '

  - reason: RFC 3339 allows a time with small letters, and Sampan stores it with capitals.
    accepts: 'parsing time "[^"]*\dt\d'

  - reason: Bytes are a text in base64. Go also reads them from a list of numbers.
    refuses: '\[\] is not a string in base64'

nginx: []
