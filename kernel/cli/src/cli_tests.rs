//! Parsing of common command lines, and of mistakes in them.
use super::*;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(line.split_whitespace())
}

#[track_caller]
fn assert_parses(line: &str) {
    if let Err(error) = parse(line) {
        panic!("{line}: {error}");
    }
}

/// Checks the flags of a command and of all below it.
fn assert_unique_flags(command: &clap::Command) {
    let mut names = std::collections::BTreeSet::new();
    for flag in command.get_arguments() {
        let long = flag.get_long().map(|long| format!("--{long}"));
        let short = flag.get_short().map(|short| format!("-{short}"));
        for name in [Some(flag.get_id().to_string()), long, short].into_iter().flatten() {
            assert!(names.insert(name.clone()), "`{}` has {name} twice", command.get_name());
        }
    }

    command.get_subcommands().for_each(assert_unique_flags);
}

#[test]
fn the_command_is_well_formed() {
    // This checks only if clap is built with debug assertions, which the default profile turns off for dependencies.
    command().debug_assert();

    let mut command = command();
    command.build();
    assert_unique_flags(&command);
}

#[test]
fn the_client_has_each_command_or_says_that_it_needs_linux() {
    let (all, client) = (command(), client::command());
    let visible = all.get_subcommands().filter(|sub| !sub.is_hide_set());
    for name in visible
        .map(clap::Command::get_name)
        .filter(|name| client.find_subcommand(name).is_none())
    {
        let error = client.clone().try_get_matches_from(["sampan", name]).unwrap_err();
        let advice = sampan_commands::commands::unsupported::instead(&[name.to_owned()], &error, &client);
        assert!(
            advice.is_some_and(|text| text.contains("needs the full sampan")),
            "{name}"
        );
    }
}

#[test]
fn usual_command_lines_are_parsed() {
    for line in [
        "sampan get po,deploy -A -o wide",
        "sampan undo deploy/web --to 17 --plan --partial -o json",
        "sampan get pods -n team -l app=web --sort-by=.metadata.name -w",
        "sampan -n team get deploy/web -o jsonpath={.spec.replicas}",
        "sampan apply -f a.yaml -f b.yaml -R --dry-run=server",
        "sampan apply -f a.yaml --dry-run",
        "sampan apply -f a --prune -l app=web --prune-allowlist=core/v1/ConfigMap",
        "sampan apply -f a --prune --all",
        "sampan apply -f a --force",
        "sampan apply -k overlays/test",
        "sampan delete -k overlays/test",
        "sampan get pods -o go-template={{.kind}}",
        "sampan create namespace team",
        "sampan create deployment web --image=web:1 --replicas=3 --port=8080 -- /server --verbose",
        "sampan create secret generic s --from-literal=a=b --from-file=c",
        "sampan create job once --image=x",
        "sampan delete pod web --grace-period=0 --force",
        "sampan delete -f a.yaml --wait=false",
        "sampan logs -f deploy/web --tail=-1 --since=5m -c main",
        "sampan logs ship --to http://loki:3100 --tenant shop --dry-run -o yaml",
        "sampan logs ship --stop --context lab",
        "sampan federation join east --label region=eu --allow widgets.example.com --context hub",
        "sampan exec -it deploy/web -c main -- sh -c date",
        "sampan attach web-0 -it --detach-keys=ctrl-x,x",
        "sampan cp team/web-0:/etc/hosts hosts --no-preserve",
        "sampan volume import data backup.tar --replace",
        "sampan volume move data --to n2 --evict",
        "sampan run -it --rm shell --image=busybox:1 --restart=Never --env A=1 --command -- sh -l",
        "sampan debug web-0 --copy-to=copy --set-image=*=web:2 --share-processes=false --same-node",
        "sampan debug node/n1 -it --image=busybox:1 --profile=sysadmin --attach=false",
        "sampan logs web-0 --since-time=2026-03-01T12:00:00+01:00 --timestamps",
        "sampan scale deploy/web --replicas=3",
        "sampan autoscale deployment web --min=2 --max=10 --cpu=60%",
        "sampan rollout undo deploy/web --to-revision=2",
        "sampan rollout status deploy web --watch=false",
        "sampan wait --for=condition=Available deploy/web --timeout=60s",
        "sampan drain n1 --ignore-daemonsets --delete-emptydir-data --grace-period=-1",
        "sampan maintain --reboot -l zone=a --yes -- apt-get -y upgrade",
        "sampan upgrade --resume --timeout 1h",
        "sampan label pods --all a=b c-",
        "sampan annotate deploy/web note=x --overwrite",
        "sampan patch deploy/web --type=merge -p {}",
        "sampan plugin load x.wasm --name mine --shadow",
        "sampan plugin install gatekeeper",
        "sampan plugin load x.wasm --config /x --world network --slot routes --plugin-config {}",
        "sampan plugin load x.wasm --grant read:secrets --yes",
        "sampan plugin logs -f mine --tail=20",
        "sampan plugin logs my-routes --node worker-1",
        "sampan plugin new mine --world ipam --language javascript",
        "sampan plugin test mine.wasm -f objects.yaml --grant mount:nfs",
        "sampan image build ./x -t web:1 --entrypoint /server -e A=b",
        "sampan image load -i x.tar",
        "sampan config set-context --current --namespace=team",
        "sampan completion zsh",
        "sampan dashboard -p 8001",
        "sampan events --for=deploy/web -w",
        "sampan explain deploy.spec.strategy --recursive --api-version=apps/v1 -o plaintext",
    ] {
        assert_parses(line);
    }
}

#[test]
fn command_lines_of_operators_are_parsed() {
    for line in [
        "sampan acme enable --email a@b.test --directory https://ca.test/dir --ca-file ca.crt --self-check=false",
        "sampan certificate list -o wide",
        "sampan certificate show --context lab -o yaml",
        "sampan certificate renew node/n1",
        "sampan certificate issue anna -o anna.yaml",
        "sampan certificate revoke anna --reason left",
        "sampan certificate revoke -f anna.yaml --force",
        "sampan certificate renew --data-dir /var/lib/sampan",
        "sampan snapshot save --force x.snap",
        "sampan snapshot save -",
        "sampan snapshot save x.snap -R keys.txt --without-keys",
        "sampan snapshot ls s3://b/lab --s3-region eu-west-1 -o json",
        "sampan snapshot restore s3://b/x.snap -i a.key -i b.key",
        "sampan snapshot inspect x.snap -o json",
        "sampan snapshot restore x.snap --data-dir /x --name a --cluster-name b",
        "sampan up --force-new-cluster",
        "sampan up --cluster-cidr 10.42.0.0/16,fd42::/56 --service-cidr 10.96.0.0/12,fd96::/112",
        "sampan up --pod-cidr 10.50.0.0/16 --metrics 127.0.0.1:9444",
        "sampan __wasm --spec x",
        "sampan __complete sampan get -n x",
    ] {
        assert_parses(line);
    }
}

#[test]
fn only_some_commands_take_several_contexts() {
    for line in [
        "sampan dashboard --contexts a,b",
        "sampan top pods --all-contexts",
        "sampan logs -f deploy/web --contexts=a,b",
    ] {
        assert_parses(line);
    }
    assert!(parse("sampan drain n1 --all-contexts").is_err());
    assert!(parse("sampan logs ship --stop --all-contexts").is_err());
}

#[test]
fn objects_are_made_and_changed_with_kubectls_flags() {
    for line in [
        "sampan create job again --from=cronjob/nightly",
        "sampan create -n team configmap m --from-literal=a=b",
        "sampan create cm m --from-env-file=a.env --from-env-file b.env --append-hash",
        "sampan create secret generic m --from-env-file=a.env --append-hash --type=example.com/x",
        "sampan create secret tls m --cert=a --key=b --append-hash",
        "sampan create --dry-run=client -o yaml deployment web --image=web:1",
        "sampan create service clusterip web --tcp=80:8080,443:8443 --clusterip=None",
        "sampan create svc nodeport web --tcp 80 --node-port=30080",
        "sampan create service loadbalancer web --tcp=80:http -o yaml --dry-run=client",
        "sampan create service externalname db --external-name db.example.com",
        "sampan create ingress shop --rule=shop.example/*=web:80,tls=shop --class=public",
        "sampan create secret docker-registry pull --docker-username=a --docker-password=b --docker-email=c",
        "sampan create secret docker-registry pull --from-file=.dockerconfigjson=/x",
        "sampan create sa builder",
        "sampan create priorityclass low --value=-10 --global-default=false --preemption-policy=Never",
        "sampan create pc usual --value=10 --global-default --description=x",
        "sampan create pdb web --selector=app=web --min-available=50%",
        "sampan create poddisruptionbudget web --selector app=web --max-unavailable 1",
        "sampan expose deployment web --port=80 --target-port=http --type=NodePort --name=web-2",
        "sampan expose -f web.yaml --port=80,443 --protocol=TCP --cluster-ip=None -l app=web --dry-run=client -o yaml",
        "sampan set image deployment/web web=web:2 proxy=proxy:7",
        "sampan set image deployments --all *=web:2",
        "sampan set env deploy/web MODE=fast DEBUG- -c web --overwrite=false",
        "sampan set env --from=configmap/m --keys=a,b --prefix=APP_ deploy/web -e A=b -e -",
        "sampan set env pods --all --list",
        "sampan set resources deploy web -c=web --limits=cpu=200m,memory=512Mi --requests=cpu=100m",
        "sampan set selector service web app=web --resource-version=7",
        "sampan set sa deploy/web builder",
        "sampan taint nodes n1 dedicated=db:NoSchedule other:NoExecute- old- --overwrite",
        "sampan taint node -l disk=old retired:NoSchedule",
        "sampan taint nodes --all retired-",
        "sampan diff -f a.yaml -R -l app=web",
        "sampan diff -k overlays/test",
        "sampan top nodes --sort-by=cpu --no-headers",
        "sampan top pod web-0 --containers",
        "sampan top pods -A -l app=web --sort-by memory",
        "sampan cluster-info",
        "sampan api-versions",
        "sampan auth whoami -o json",
        "sampan auth can-i --list --as anna --as-group devs",
        "sampan create role reader --verb=get,list --resource=pods,pods/log",
        "sampan create clusterrolebinding ops --clusterrole=view --group=ops",
        "sampan secrets-encrypt rotate-keys --timeout 10m",
        "sampan token rotate-key --grace 1h",
        "sampan create token builder --duration=10m",
        "sampan up --audit-log audit.log --oidc-issuer-url https://id.example --oidc-client-id sampan",
        "sampan auth can-i delete pod/web -n team",
        "sampan auth can-i * * -q",
    ] {
        assert_parses(line);
    }
}

/// Requests without a namespace are about all of them.
#[test]
fn an_empty_namespace_is_none() {
    let given = |namespace: &str| {
        let cli = Cli::try_parse_from(["sampan", "delete", "pods", "--all", "-n", namespace]).unwrap();
        cli.global.given_namespace().map(str::to_owned)
    };
    assert_eq!((given(""), given("team")), (None, Some("team".to_owned())));
}

#[test]
fn flags_that_would_have_no_effect_are_refused() {
    for line in [
        "sampan apply -f a.yaml --all",
        "sampan apply -k a -R",
        "sampan diff -k a -R",
        "sampan delete -k a -R",
        "sampan top pod web-0 -A",
        "sampan create cm m --from-env-file=a.env --from-literal=a=b",
        "sampan create secret generic m --from-env-file=a.env --from-file=b",
        "sampan debug web-0 --image=busybox:1 --replace",
        "sampan logs web-0 --since=5m --since-time=2026-03-01T12:00:00Z",
        "sampan logs ship",
        "sampan logs ship --to http://loki:3100 --token-file token --secret mine",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn slips_get_a_hint() {
    let error = parse("sampan aply -f x").unwrap_err().to_string();
    assert!(error.contains("apply"), "{error}");
    let error = parse("sampan get pods -o yml").unwrap_err().to_string();
    assert!(error.contains("did you mean \"yaml\""), "{error}");
    let error = parse("sampan logs web-0 --since-time=5m").unwrap_err().to_string();
    assert!(error.contains("a time in RFC 3339"), "{error}");
    let error = parse("sampan up --pod-cidr 10.42.4.7/24").unwrap_err().to_string();
    assert!(error.contains("did you mean 10.42.4.0/24?"), "{error}");
    let error = parse("sampan up --metrics 0.0.0.0:9444").unwrap_err().to_string();
    assert!(error.contains("only on loopback addresses"), "{error}");
    let error = parse("sampan wait pod/x --for=ready").unwrap_err().to_string();
    assert!(error.contains("condition=NAME"), "{error}");
}

#[test]
fn help_shows_no_empty_default() {
    fn walk(command: &clap::Command, shown: &mut Vec<String>) {
        let empty = |arg: &&clap::Arg| arg.get_default_values().iter().any(|value| value.is_empty());
        let args = command.get_arguments().filter(empty);
        shown.extend(
            args.filter(|arg| !arg.is_hide_default_value_set())
                .map(|arg| format!("{} {}", command.get_name(), arg.get_id())),
        );
        command.get_subcommands().for_each(|sub| walk(sub, shown));
    }
    let mut shown = Vec::new();
    walk(&command(), &mut shown);
    assert_eq!(shown, Vec::<String>::new());
}

#[test]
fn help_shows_one_default() {
    fn walk(command: &clap::Command, shown: &mut Vec<String>) {
        let is_double = |arg: &&clap::Arg| {
            let names_default = arg
                .get_help()
                .is_some_and(|help| help.to_string().contains("[default: "));
            names_default && !arg.get_default_values().is_empty() && !arg.is_hide_default_value_set()
        };
        let double = command.get_arguments().filter(is_double);
        shown.extend(double.map(|arg| format!("{} {}", command.get_name(), arg.get_id())));
        command.get_subcommands().for_each(|sub| walk(sub, shown));
    }
    let mut shown = Vec::new();
    walk(&command(), &mut shown);
    assert_eq!(shown, Vec::<String>::new());
}

/// clap breaks longer lines, also those of commands that users copy.
#[test]
fn examples_fit_on_their_lines() {
    fn walk(command: &clap::Command, long: &mut Vec<String>) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples = help.lines().skip_while(|line| !line.starts_with("Example"));
        long.extend(examples.filter(|line| line.chars().count() > 100).map(str::to_owned));
        command.get_subcommands().for_each(|sub| walk(sub, long));
    }
    let mut long = Vec::new();
    walk(&command(), &mut long);
    assert_eq!(long, Vec::<String>::new());
}
