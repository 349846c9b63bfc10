//! Class L: the command line.

use crate::cause::causes;

causes! {
    NOT_A_CLUSTER_DIRECTORY = "TIM-L101" {
        name: "no_local_cluster",
        reason: "NoLocalCluster",
        what: "No local cluster was found.",
        why: "The directory does not contain a .tim directory.",
        meaning: "No server was contacted.",
        remedy: "run tim up here, or select another directory with --dir",
        severity: Stays,
    }

    PORT_TAKEN = "TIM-L102" {
        name: "port_taken",
        reason: "PortTaken",
        what: "The requested port is in use.",
        why: "Another process is listening on it.",
        meaning: "Nothing was started.",
        remedy: "choose another port with --port, or omit --port to use a free one",
        severity: Stays,
    }

    ALREADY_RUNNING = "TIM-L103" {
        name: "already_running",
        reason: "AlreadyRunning",
        what: "The local cluster is already running.",
        why: "Another tim up process holds its lock.",
        meaning: "Nothing was changed.",
        remedy: "use the running cluster, or stop it with tim down",
        severity: Stays,
    }

    UNKNOWN_CLUSTER = "TIM-L104" {
        name: "unknown_cluster",
        reason: "UnknownCluster",
        what: "The cluster was not found.",
        why: "The name is misspelt, or the cluster is in another directory, namespace or context.",
        meaning: "No server was contacted.",
        remedy: "use one of the listed names",
        severity: Stays,
    }

    UNKNOWN_CODE = "TIM-L105" {
        name: "unknown_code",
        reason: "UnknownCode",
        what: "The error code is unknown.",
        why: "The code is misspelt or belongs to another version.",
        meaning: "Nothing was changed.",
        remedy: "run tim explain without arguments to list all codes",
        severity: Stays,
    }

    USAGE = "TIM-L106" {
        name: "usage",
        reason: "Usage",
        what: "The command line is invalid.",
        why: "An option or argument is unknown, is missing or has an invalid value.",
        meaning: "No server was contacted.",
        remedy: "run tim help, or add --help to the subcommand",
        severity: Stays,
    }

    UNEXPECTED = "TIM-L107" {
        name: "unexpected",
        reason: "Unexpected",
        what: "An unexpected error occurred.",
        why: "The message includes the underlying system or library error.",
        meaning: "Acknowledged messages are preserved.",
        remedy: "check tim logs, and include this message in a bug report",
        severity: Stays,
    }

    NODE_PROGRAM_MISSING = "TIM-L108" {
        name: "node_program_missing",
        reason: "NodeProgramMissing",
        what: "The tim-node binary was not found.",
        why: "It must be in the same directory as tim.",
        meaning: "Nothing was started.",
        remedy: "in a checkout, run cargo tim up, or install both binaries with cargo install --locked \
             --git URL tim-cli tim-node",
        severity: Stays,
    }

    BUILD_FAILED = "TIM-L109" {
        name: "build_failed",
        reason: "BuildFailed",
        what: "cargo could not build the binaries.",
        why: "The compiler output shows the cause.",
        meaning: "Nothing was started.",
        remedy: "fix the compiler errors",
        severity: Stays,
    }

    NOT_ONE_CLUSTER = "TIM-L110" {
        name: "not_one_cluster",
        reason: "NotOneCluster",
        what: "The manifests do not contain the TimCluster to start.",
        why: "They contain no TimCluster, or none with the requested name.",
        meaning: "Nothing was changed.",
        remedy: "specify a manifest that contains it",
        severity: Stays,
    }

    WAIT_RAN_OUT = "TIM-L111" {
        name: "wait_ran_out",
        reason: "WaitRanOut",
        what: "The command timed out.",
        why: "The expected state was not reached within --timeout.",
        meaning: "The operation continues in the background.",
        remedy: "check progress with tim status, or retry with a longer --timeout",
        severity: Retried,
    }

    NEEDS_CONFIRMATION = "TIM-L112" {
        name: "needs_confirmation",
        reason: "NeedsConfirmation",
        what: "The command deletes or moves data and was not confirmed.",
        why: "There is no interactive terminal, or the input did not match the cluster name.",
        meaning: "Nothing was changed.",
        remedy: "add --yes",
        severity: Stays,
    }

    NODE_DOES_NOT_START = "TIM-L113" {
        name: "node_does_not_start",
        reason: "NodeDoesNotStart",
        what: "A node exits repeatedly.",
        why: "The end of its log shows the cause.",
        meaning: "The node is restarted with increasing backoff. Other nodes keep running.",
        remedy: "read the log file named in the message",
        severity: Retried,
    }

    SERVER_UNREACHABLE = "TIM-L114" {
        name: "server_unreachable",
        reason: "ServerUnreachable",
        what: "The server is unreachable.",
        why: "The server is down or the address is wrong.",
        meaning: "Nothing was sent.",
        remedy: "check the addresses with tim status",
        severity: Retried,
    }

    ACCOUNT_REFUSED = "TIM-L115" {
        name: "account_refused",
        reason: "AccountRefused",
        what: "The server rejected an account used by tim chat or tim bench.",
        why: "The name is invalid or is registered with a different password.",
        meaning: "Nothing was sent.",
        remedy: "choose another name with --as, or supply the existing account's password",
        severity: Stays,
    }

    CHECK_FAILED = "TIM-L116" {
        name: "check_failed",
        reason: "CheckFailed",
        what: "tim bench found lost, duplicated, reordered or unanswered messages, or a wrong conversation list.",
        why: "The report gives a count for each kind of failure.",
        meaning: "The server violated a delivery guarantee or became unreachable before the check finished.",
        remedy: "rerun the benchmark; if it fails again, include the JSON output in a bug report",
        severity: Stays,
    }

    SUPERVISOR_GONE = "TIM-L117" {
        name: "supervisor_gone",
        reason: "SupervisorGone",
        what: "The local cluster has no supervisor.",
        why: "The tim up process was killed. Nodes keep running without it.",
        meaning: "Nodes that exit are not restarted. Nothing was changed.",
        remedy: "run tim up, which adopts any running nodes",
        severity: Stays,
    }

    SUPERVISOR_FAILED = "TIM-L118" {
        name: "supervisor_failed",
        reason: "SupervisorFailed",
        what: "The background tim up process exited.",
        why: "Its log shows the cause.",
        meaning: "Nodes that it started keep running.",
        remedy: "read the log file named in the message",
        severity: Stays,
    }

    NOT_STARTED = "TIM-L119" {
        name: "not_started",
        reason: "NotStarted",
        what: "The nodes did not become ready in time.",
        why: "The message shows what is blocking startup.",
        meaning: "The supervisor keeps trying to start them.",
        remedy: "check tim logs or tim status",
        severity: Retried,
    }

    NAMES_COLLIDE = "TIM-L121" {
        name: "names_collide",
        reason: "NamesCollide",
        what: "Two objects have the same name.",
        why: "Kubernetes distinguishes them by namespace, but local clusters have no namespaces.",
        meaning: "Nothing was changed.",
        remedy: "give them different names, or run them in different directories",
        severity: Stays,
    }

    LINES_REFUSED = "TIM-L122" {
        name: "lines_refused",
        reason: "LinesRefused",
        what: "Some accounts were not imported.",
        why: "The output lists each rejected line with its number and the reason.",
        meaning: "The other lines were imported.",
        remedy: "fix the rejected lines and rerun the import; existing accounts are not modified",
        severity: Stays,
    }

    IMPORT_STOPPED = "TIM-L123" {
        name: "import_stopped",
        reason: "ImportStopped",
        what: "The account import stopped early.",
        why: "A request to the server failed, or the input could not be read.",
        meaning: "Lines before the reported one were imported.",
        remedy: "fix the cause and rerun the whole import; existing accounts are not modified",
        severity: Stays,
    }

    LAYOUT_IS_DECLARATIVE = "TIM-L124" {
        name: "layout_is_declarative",
        reason: "LayoutIsDeclarative",
        what: "The partition map follows the layout or the weights in the spec.",
        why: "With partitioning.mode: Declarative or Balanced, a manual split, move or merge would be undone.",
        meaning: "Nothing was changed.",
        remedy: "with spec.managedDatabases, run tim scale --databases; otherwise edit spec.partitioning.layout or the weights, or set spec.partitioning.mode to Manual",
        severity: Stays,
    }

    DATABASE_NOT_REMOVABLE = "TIM-L125" {
        name: "database_not_removable",
        reason: "DatabaseNotRemovable",
        what: "The database cannot be removed.",
        why: "It holds a partition, takes part in a repartition, or is declared in the manifest.",
        meaning: "Nothing was changed.",
        remedy: "move or merge its partitions first; remove a declared database from the manifest",
        severity: Stays,
    }

    ENCRYPTION_FAILED = "TIM-L126" {
        name: "encryption_failed",
        reason: "EncryptionFailed",
        what: "End-to-end encryption is not available on this device.",
        why: "The recovery key is missing or wrong, the key file is unusable, or the server refused a request for keys.",
        meaning: "No message was sent.",
        remedy: "pass the account's recovery key with --recovery-file, or fix the reported cause",
        severity: Stays,
    }

    EXPORT_FAILED = "TIM-L127" {
        name: "export_failed",
        reason: "ExportFailed",
        what: "The export or import did not finish.",
        why: "A request to the server failed, or a file could not be written.",
        meaning: "An export leaves no file. An import may have restored part of the data.",
        remedy: "fix the cause and run the command again; an import is safe to repeat",
        severity: Stays,
    }

    EXPORT_INVALID = "TIM-L128" {
        name: "export_invalid",
        reason: "ExportInvalid",
        what: "The file is not a complete export.",
        why: "It is unreadable, truncated or edited, or a newer version wrote it.",
        meaning: "Nothing was imported.",
        remedy: "copy the file again, or create a new one with tim export",
        severity: Stays,
    }

    NETWORK_FAILED = "TIM-L129" {
        name: "network_failed",
        reason: "NetworkFailed",
        what: "The request for an address did not succeed.",
        why: "The cluster is not in a network, the address is unknown or belongs to another key, or its hosts cannot change as requested.",
        meaning: "No message was sent. A join or leave that the cluster has already accepted continues.",
        remedy: "fix the reported cause and run the command again; tim network find shows the current hosts",
        severity: Stays,
    }

    NODES_NOT_QUERIED = "TIM-L130" {
        name: "nodes_not_queried",
        reason: "NodesNotQueried",
        what: "tim could not query nodes whose pods are ready.",
        why: "The API server is slow, denies get on pods/proxy, or cannot reach the admin port. With spec.networkPolicy, that port admits only pods and adminFrom, and the API server is usually not a pod.",
        meaning: "This says nothing about the nodes. The TimCluster's conditions show what the operator sees.",
        remedy: "run the command again; with a NetworkPolicy, add the API server's addresses to spec.networkPolicy.adminFrom; kubectl describe timcluster shows the conditions",
        severity: Retried,
    }

    BACKUP_PROCESS_FAILED = "TIM-L140" {
        name: "backup_process_failed",
        reason: "BackupProcessFailed",
        what: "The tim-node process of a backup or restore ended without a result.",
        why: "It was killed, or is older than tim.",
        meaning: "An incomplete backup cannot be restored, and an incomplete restore is not served.",
        remedy: "install tim and tim-node from the same release, then run the command again",
        severity: Stays,
    }

    KEY_FILE_DIFFERS = "TIM-L141" {
        name: "key_file_differs",
        reason: "KeyFileDiffers",
        what: "The local cluster already has another key.",
        why: "tim restore never replaces a key, because existing data may need it.",
        meaning: "Nothing was changed.",
        remedy: "restore into another directory with --dir, or move .tim away first",
        severity: Stays,
    }

    PRIVATE_CONTACT_FAILED = "TIM-L142" {
        name: "private_contact_failed",
        reason: "PrivateContactFailed",
        what: "A private contact could not be added or used.",
        why: "The invitation is used, expired or damaged, the contact is unknown, or a cluster refused the mailbox request.",
        meaning: "Your other contacts are unchanged.",
        remedy: "ask the contact for a new invitation, or fix the reported cause",
        severity: Stays,
    }

    CLUSTER_KEY_NOT_ROTATED = "TIM-L143" {
        name: "cluster_key_not_rotated",
        reason: "ClusterKeyNotRotated",
        what: "The federation key was not rotated.",
        why: "The cluster is not federated or not running, its key file is damaged, or the root key is not that of its first rotation.",
        meaning: "The cluster's key is unchanged.",
        remedy: "correct the cause, and run tim rotate federation-key again",
        severity: Stays,
    }

    INVALID_PROXY = "TIM-L150" {
        name: "invalid_proxy",
        reason: "InvalidProxy",
        what: "The proxy for the Kubernetes API server is invalid.",
        why: "HTTPS_PROXY or the kubeconfig's proxy-url is malformed, or has a scheme other than http, https or socks5.",
        meaning: "Nothing was contacted. The value is not printed, because it can hold a password.",
        remedy: "correct or unset it, and percent-encode special characters in the password",
        severity: Stays,
    }

    RECORDS_REFUSED = "TIM-L156" {
        name: "records_refused",
        reason: "RecordsRefused",
        what: "Some records of the bulk import have problems.",
        why: "They are invalid, or the cluster lacks them. The output lists each with its place and the cause.",
        meaning: "The other records are not affected.",
        remedy: "fix the records and rerun tim bulk-import; it skips what is already imported",
        severity: Stays,
    }

    BULK_IMPORT_STOPPED = "TIM-L157" {
        name: "bulk_import_stopped",
        reason: "BulkImportStopped",
        what: "The bulk import stopped early.",
        why: "A request to the server failed repeatedly, or the source could not be read.",
        meaning: "The records up to the failure may have been imported.",
        remedy: "fix the cause and rerun tim bulk-import; it skips what is already imported",
        severity: Stays,
    }

    OTHER_ID_RULE = "TIM-L158" {
        name: "other_id_rule",
        reason: "OtherIdRule",
        what: "The cluster derives other account IDs than the tim server.",
        why: "Its IDs are keyed, as in a new cluster by default, or its salt or seed differs, so imported users could not log in by name.",
        meaning: "Nothing was imported.",
        remedy: "in a cluster without accounts, set accounts.ids to derived, and accounts.salt and accounts.mask_seed (accounts.seed for tim 2.0) to the salt and seed of tim.json",
        severity: Stays,
    }

    NO_OPERATOR = "TIM-L170" {
        name: "no_operator",
        reason: "NoOperator",
        what: "No operator has seen this cluster.",
        why: "The operator is not installed, cannot start, or does not watch this namespace.",
        meaning: "No pods are created, and changes are not applied.",
        remedy: "check the operator's pod and the namespaces that it watches: kubectl describe pods --all-namespaces --selector app.kubernetes.io/name=tim-operator",
        severity: Stays,
    }

    FORWARD_FAILED = "TIM-L171" {
        name: "forward_failed",
        reason: "ForwardFailed",
        what: "tim cannot reach a node through the API server.",
        why: "No pod is running, the user may not forward ports, or a proxy before the API server refuses WebSockets.",
        meaning: "The command has sent nothing to the nodes.",
        remedy: "check kubectl tim status, and that you may list pods, and get and create pods/portforward",
        severity: Stays,
    }

    CONTEXT_NOT_LOCAL = "TIM-L180" {
        name: "context_not_local",
        reason: "ContextNotLocal",
        what: "The Kubernetes context is not a local kind, minikube or k3d cluster.",
        why: "tim up --kubernetes installs unoptimised images and a publicly known database password.",
        meaning: "Nothing was contacted.",
        remedy: "run kind create cluster, select another --context, or pass --load-with COMMAND to use this one",
        severity: Stays,
    }

    TOOL_FAILED = "TIM-L181" {
        name: "tool_failed",
        reason: "ToolFailed",
        what: "A step on Kubernetes failed.",
        why: "kubectl, helm or an image tool is missing, or has printed an error.",
        meaning: "The earlier steps stay in effect.",
        remedy: "fix the error above, and rerun the command",
        severity: Stays,
    }

    OTHER_INSTALLATION = "TIM-L182" {
        name: "other_installation",
        reason: "OtherInstallation",
        what: "The namespace or the CRDs belong to another installation.",
        why: "tim up --kubernetes and tim down --kubernetes change only their own objects.",
        meaning: "Nothing was changed.",
        remedy: "select another --namespace or --context",
        severity: Stays,
    }

    KUBERNETES_TOO_OLD = "TIM-L183" {
        name: "kubernetes_too_old",
        reason: "KubernetesTooOld",
        what: "The Kubernetes cluster is too old for the operator's chart.",
        why: "Some versions of kind, k3d and minikube create an older cluster by default.",
        meaning: "Nothing was built or changed.",
        remedy: "create a newer cluster, with --image for kind and k3d, or --kubernetes-version for minikube",
        severity: Stays,
    }

    TENANT_JOB_STOPPED = "TIM-L190" {
        name: "tenant_job_stopped",
        reason: "TenantJobStopped",
        what: "The command stopped before a tenant's export or erasure was complete.",
        why: "The export could not be written, or the deletions have not finished in time.",
        meaning: "The progress is kept, and deletions that have begun continue.",
        remedy: "fix the cause and repeat the command, which resumes",
        severity: Stays,
    }

    RECOVERY_KEY_DOES_NOT_FIT = "TIM-L210" {
        name: "recovery_key_does_not_fit",
        reason: "RecoveryKeyDoesNotFit",
        what: "The recovery key opens no backup at that place.",
        why: "The file is not a private recovery key, the backups were taken before the key was created, or they were encrypted to another one.",
        meaning: "Nothing was changed.",
        remedy: "name the file that tim backup create-key has written, and a backup that was taken afterwards; or use a copy of storage.key",
        severity: Stays,
    }

    OTHER_KEY_EXISTS = "TIM-L211" {
        name: "other_key_exists",
        reason: "OtherKeyExists",
        what: "Another key is already in the place of the one to be stored.",
        why: "The cluster has a recovery key, or a cluster of that name has created its own keys.",
        meaning: "The existing key is unchanged, because data or backups may need it.",
        remedy: "choose another cluster name or directory, or delete the existing key if nothing needs it",
        severity: Stays,
    }
    SAVED_KEY_MISSING = "TIM-L215" {
        name: "saved_key_missing",
        reason: "SavedKeyMissing",
        what: "The storage key of a cluster with data is neither in its Secret nor in the given directory.",
        why: "The manifest has spec.restore or the cluster has run, and --keys names another directory than before.",
        meaning: "No key was generated, because it would not decrypt the data.",
        remedy: "name the directory with the saved keys, or fill it with tim backup recover-keys --to DIRECTORY",
        severity: Stays,
    }
}
