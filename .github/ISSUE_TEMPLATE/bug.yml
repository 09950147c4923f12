name: Bug report
description: weir does not work as documented.
body:
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Say what you did, what you expected, what happened and when.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: Paste the output of `weir -V`.
      render: text
    validations:
      required: true
  - type: textarea
    id: archive
    attributes:
      label: Debug archive
      description: >-
        Run `sudo weir debug report.tar.gz` before you restart weir, and attach the file here. It hides secrets, but not host names,
        addresses and paths, so [review it](https://github.com/weir-lb/weir/blob/main/docs/guides/reporting-bugs.md#review-the-archive) first.
        If weir does not run or lacks the command, paste the relevant configuration and error log, without secrets.
