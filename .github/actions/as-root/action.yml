name: Run a check as root
description: Prepares a hosted runner for the scripts in .ci/, and runs one.
inputs:
  command:
    description: The script and its arguments.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: "3.11"
    - name: Free disk space for the build and the frameworks
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: |
        sudo git config --system --add safe.directory '*'
        sudo env PATH="$PATH" RUSTUP_HOME="$HOME/.rustup" CARGO_HOME="$HOME/.cargo" bash -c "$COMMAND"
