# Objects of several kinds and sizes. `@` stands for a number, and `TEXT` for a text whose length varies.
apiVersion: v1
kind: ConfigMap
metadata:
  name: item-@
  labels: {app: item-@, tier: data}
data:
  mode: production
  settings: "TEXT"
---
apiVersion: v1
kind: Secret
metadata: {name: item-@, labels: {tier: data}}
stringData: {user: shop, password: secret-@}
---
apiVersion: example.com/v1
kind: Website
metadata: {name: item-@, labels: {tier: data}}
spec: {host: site-@.example.com, image: "demo/hello:1"}
