"""`--install-completion` and `--show-completion`: the script for each shell, and where it is installed.

The scripts and paths match those of typer, which versions up to 0.4.0 used, so reinstalling replaces the old script.
"""

import os
import subprocess
from contextlib import suppress
from pathlib import Path

from tars_settings.cli.terminal.output import Result
from tars_settings.errors import StorageError

_BASH = r"""_tars_settings_completion() {
    local IFS=$'\n'
    COMPREPLY=( $( env COMP_WORDS="${COMP_WORDS[*]}" \
                   COMP_CWORD=$COMP_CWORD \
                   _TARS_SETTINGS_COMPLETE=complete_bash $1 ) )
    return 0
}

complete -o default -F _tars_settings_completion tars-settings"""
_ZSH = """#compdef tars-settings

_tars_settings_completion() {
  eval $(env _TYPER_COMPLETE_ARGS="${words[1,$CURRENT]}" _TARS_SETTINGS_COMPLETE=complete_zsh tars-settings)
}

compdef _tars_settings_completion tars-settings"""
_FISH_CALL = (
    "env _TARS_SETTINGS_COMPLETE=complete_fish _TYPER_COMPLETE_FISH_ACTION={} "
    "_TYPER_COMPLETE_ARGS=(commandline -cp) tars-settings"
)
_FISH = (
    "complete --command tars-settings --no-files "
    f'--arguments "({_FISH_CALL.format("get-args")})" --condition "{_FISH_CALL.format("is-args")}"'
)
_POWERSHELL = """Import-Module PSReadLine
Set-PSReadLineKeyHandler -Chord Tab -Function MenuComplete
$scriptblock = {
    param($wordToComplete, $commandAst, $cursorPosition)
    $Env:_TARS_SETTINGS_COMPLETE = "complete_powershell"
    $Env:_TYPER_COMPLETE_ARGS = $commandAst.ToString()
    $Env:_TYPER_COMPLETE_WORD_TO_COMPLETE = $wordToComplete
    tars-settings | ForEach-Object {
        $commandArray = $_ -Split ":::"
        $command = $commandArray[0]
        $helpString = $commandArray[1]
        [System.Management.Automation.CompletionResult]::new(
            $command, $command, 'ParameterValue', $helpString)
    }
    $Env:_TARS_SETTINGS_COMPLETE = ""
    $Env:_TYPER_COMPLETE_ARGS = ""
    $Env:_TYPER_COMPLETE_WORD_TO_COMPLETE = ""
}
Register-ArgumentCompleter -Native -CommandName tars-settings -ScriptBlock $scriptblock"""
SCRIPTS = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH, "powershell": _POWERSHELL, "pwsh": _POWERSHELL}
_SCRIPT_PATHS = {
    "bash": ".bash_completions/tars-settings.sh",
    "zsh": ".zfunc/_tars-settings",
    "fish": ".config/fish/completions/tars-settings.fish",
}
"""Relative to the home directory. PowerShell's script goes into the user's profile instead."""


def show_script() -> Result:
    """Return the completion script for the current shell."""
    shell = _detect_shell()
    return Result(None, SCRIPTS[shell].splitlines(), is_verbatim=True) if shell in SCRIPTS else _unsupported(shell)


def install_script() -> Result:
    """Install the completion script for the current shell. Idempotent. Raises StorageError."""
    shell = _detect_shell()
    if shell not in SCRIPTS:
        return _unsupported(shell)
    try:
        path = _install_file(shell) if shell in _SCRIPT_PATHS else _install_in_profile(shell)
    except (OSError, subprocess.CalledProcessError) as error:
        raise StorageError(f"cannot install {shell} completion: {error}") from None
    text = [f"{shell} completion installed in {path}", "Completion will take effect once you restart the terminal"]
    return Result(None, text)


def _unsupported(shell: str) -> Result:
    return Result(None, notes=[f"Shell {shell or 'unknown'} is not supported."], exit_code=1)


def _detect_shell() -> str:
    """Return the name of the shell that started this process, or of the login shell if that cannot be detected."""
    with suppress(ImportError, OSError):  # shellingham is optional, and raises an OSError if it finds no shell.
        import shellingham

        return str(shellingham.detect_shell()[0])
    return Path(os.environ.get("SHELL", "powershell" if os.name == "nt" else "")).stem


def _install_file(shell: str) -> Path:
    path = Path.home() / _SCRIPT_PATHS[shell]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{SCRIPTS[shell]}\n", encoding="utf-8", newline="\n")
    if shell == "bash":
        _append_once(Path.home() / ".bashrc", f"source '{path}'")
    elif shell == "zsh":
        _append_once(Path.home() / ".zshrc", "fpath+=~/.zfunc; autoload -Uz compinit; compinit")
    return path


def _install_in_profile(shell: str) -> Path:
    query = "[Console]::OutputEncoding = [Text.UTF8Encoding]::new(); $PROFILE"
    path = Path(subprocess.check_output([shell, "-NoProfile", "-Command", query], encoding="utf-8-sig").strip())
    path.parent.mkdir(parents=True, exist_ok=True)
    _append_once(path, SCRIPTS[shell])
    return path


def _append_once(path: Path, text: str) -> None:
    """Append to a startup file unless it already contains the text. Uses bytes, as the file's encoding is unknown."""
    content = path.read_bytes().replace(b"\r\n", b"\n") if path.exists() else b""
    if os.fsencode(text) not in content:
        with path.open("ab") as file:
            file.write(os.fsencode(f"\n{text}\n"))
